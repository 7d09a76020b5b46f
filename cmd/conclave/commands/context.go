package commands

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/client/contexts"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
)

func contextCommand() *cli.Command {
	return &cli.Command{
		Name:  "context",
		Usage: "Manage saved endpoints and credentials",
		Description: "Commands use the context in --context, or else the current one. Flags and variables override its values,\n" +
			"but --context fails if a variable points to another cluster.\n" +
			"Endpoints from a flag or a variable disable the whole context unless --context is on the command line.\n" +
			"Contexts are stored in $XDG_CONFIG_HOME/conclave (default: ~/.config/conclave), and never contain a password.",
		Subcommands: []*cli.Command{
			{Name: "list", Usage: "List contexts", Action: runContextList},
			{
				Name: "use", Usage: "Set the current context", ArgsUsage: "<context name>", Action: runContextUse,
				Flags: []cli.Flag{&cli.BoolFlag{Name: "none", Usage: "unset the current context"}},
			},
			{Name: "show", Usage: "Show a context, by default the one that commands use", ArgsUsage: "[context name]", Action: runContextShow},
			{
				Name: "add", Usage: "Save the connection flags as a context", ArgsUsage: "<context name>", Action: runContextAdd,
				Description: "Saves --endpoints, --discovery-srv or --discovery-dns, the paths of the certificate files, and --user, from flags or variables.\n" +
					"The context becomes current if no other one is.",
				Flags: []cli.Flag{&cli.BoolFlag{Name: "force", Usage: "replace an existing context"}, session.IfMissingFlag("force")},
			},
			{
				Name: "remove", Usage: "Remove a context", ArgsUsage: "<context name>", Action: runContextRemove,
				Description: "Also deletes the certificate and key that --save-context stored with it. The certificate is not revoked.",
			},
		},
	}
}

// contextInfo is a context as it is printed.
type contextInfo struct {
	contexts.Context
	Current bool `json:"current"`
	// EffectiveUser is the user as whom commands act, with the flags and variables of context show.
	EffectiveUser string `json:"effective_user,omitempty"`
}

func contextName(c *cli.Context) (string, error) {
	if c.NArg() != 1 || c.Args().First() == "" {
		return "", exit.Failf(exit.BadArgs, "context %s requires one name; see conclave context list", c.Command.Name)
	}
	return c.Args().First(), nil
}

func runContextList(c *cli.Context) error {
	s, err := session.NewLocal(c)
	if err == nil {
		err = session.NoArgs(c)
	}
	if err != nil {
		return err
	}

	list, listErr := contexts.Default().List()
	current, err := contexts.Default().Current()
	if err != nil {
		return err
	}

	infos := []contextInfo{}
	rows := [][]string{{"Current", "Name", "Cluster", "User"}}
	table := term.NewTable(term.Column{Name: "current"}, term.Column{Name: "name"}, term.Column{Name: "cluster", Wrap: true}, term.Column{Name: "user"})
	for _, saved := range list {
		mark := ""
		user := session.SavedIdentity(saved).User
		if saved.Name == current {
			mark = "*"
		}
		infos = append(infos, contextInfo{Context: saved, Current: mark != ""})
		rows = append(rows, []string{mark, saved.Name, saved.Location(), user})
		table.Row(mark, saved.Name, strings.ReplaceAll(saved.Location(), ",", " "), user)
	}

	session.WarnContextDisabled(c)
	return errors.Join(listErr, s.Print.Report(printing.Report{
		Text: func(w io.Writer) error {
			for _, saved := range list {
				fmt.Fprintln(w, saved.Name)
			}
			return nil
		},
		Screen: printing.List(table, "No contexts. To create one, see conclave context add --help."),
		Table:  rows,
		Value:  map[string]any{"contexts": infos},
	}))
}

func runContextShow(c *cli.Context) error {
	s, err := session.NewLocal(c)
	if err == nil {
		err = cmdline.ApplyEnvironment(c, session.CredentialFlags...)
	}
	if err != nil {
		return err
	}

	var saved contexts.Context
	switch c.NArg() {
	case 0:
		if saved, err = session.SelectedContext(c); err == nil && saved.Name == "" {
			session.WarnContextDisabled(c)
			err = errors.New("no context is in use; see conclave context list")
		}
	case 1:
		saved, err = contexts.Default().Get(c.Args().First())
	default:
		_, err = contextName(c)
	}
	if err != nil {
		return err
	}

	if set := session.SetVariables("discovery-srv", "discovery-dns", "endpoints"); set != nil {
		session.Warn(c, set[0]+" is set, and takes precedence over the context's endpoints")
	}
	identity := session.IdentityOf(c, saved)
	return reportContext(s, contextInfo{Context: saved, EffectiveUser: identity.User}, func(w io.Writer) error {
		fmt.Fprintf(w, "name: %s\n", saved.Name)
		for _, f := range saved.Settings() {
			fmt.Fprint(w, term.Sprintf(w, "%s: %s\n", f.Flag, f.Value))
		}
		if name, notAfter := saved.Certificate(); !notAfter.IsZero() {
			fmt.Fprint(w, term.Sprintf(w, "certificate: user %s, not after %s\n", name, notAfter.UTC().Format(time.RFC3339)))
		}
		if saved.IDTokenCommand != "" {
			fmt.Fprint(w, term.Sprintf(w, "id-token-command: %s\n", saved.IDTokenCommand))
		}
		_, err := fmt.Fprintf(w, "acts as: %s\n", identity)
		return err
	})
}

func reportContext(s *session.Session, info contextInfo, text func(io.Writer) error) error {
	current, err := contexts.Default().Current()
	if err != nil {
		return err
	}
	info.Current = current == info.Name
	return s.Print.Report(printing.Report{Text: text, Value: info})
}

// newContextSession prepares a command that changes contexts. It checks the output format first.
func newContextSession(c *cli.Context) (*session.Session, error) {
	s, err := session.NewLocal(c)
	if format := c.String("write-out"); err == nil && format != "simple" && format != "json" {
		err = exit.Failf(exit.BadFeature, "context %s supports only --write-out simple and json", c.Command.Name)
	}
	return s, err
}

func runContextUse(c *cli.Context) error {
	s, err := newContextSession(c)
	if err != nil {
		return err
	}

	name := ""
	text := "No context is current."
	if !c.Bool("none") {
		name, err = contextName(c)
		text = fmt.Sprintf("Switched to context %q.", name)
	} else if c.NArg() > 0 {
		err = exit.Failf(exit.BadArgs, "context use takes a name or --none, not both")
	}
	if err == nil {
		err = contexts.Default().Use(name)
	}
	if err != nil {
		return err
	}

	session.WarnContextDisabled(c)
	return s.Print.Report(printing.Report{Text: printing.Plain(text + "\n"), Value: session.Fields{"current": name}})
}

func runContextAdd(c *cli.Context) error {
	name, err := contextName(c)
	if err != nil {
		return err
	}
	if c.IsSet("password") || c.IsSet("auth-jwt-token") {
		return exit.Failf(exit.BadArgs, "a context does not store passwords or tokens: pass only --user, and commands will prompt for the password")
	}

	s, err := newContextSession(c)
	if err != nil {
		return err
	}
	if err := cmdline.ApplyEnvironment(c); err != nil {
		return err
	}

	saved := session.FlagSettings(c)
	saved.Name = name
	if err := saved.Check(); err != nil {
		return exit.With(exit.BadArgs, err)
	}
	for _, f := range saved.Settings() {
		switch info, err := os.Stat(f.Value); {
		case !f.IsFile:
		case err != nil:
			return exit.Failf(exit.BadArgs, "--%s: %w", f.Flag, err)
		case info.Mode().IsRegular() && info.Size() == 0:
			session.Warn(c, fmt.Sprintf("--%s %q is empty; write that file again, and the context will use it", f.Flag, f.Value))
		}
	}

	if existing, found := session.ExistingContext(c, name); found {
		if err := existing.CheckSame(saved); err != nil {
			return fmt.Errorf("cannot keep context %q: %w; choose another name, or pass --force instead of --if-missing", name, err)
		}
		return reportContext(s, contextInfo{Context: existing}, printing.Plain(session.KeptContext(name)+"\n"))
	}

	if err := session.CheckNewContext(name, c.Bool("force")); err != nil {
		return err
	}
	message, err := session.SaveContext(saved)
	if err == nil {
		saved, err = contexts.Default().Get(name) // with absolute paths
	}
	if err != nil {
		return err
	}

	session.WarnContextDisabled(c)
	return reportContext(s, contextInfo{Context: saved}, printing.Plain(message+"\n"))
}

func runContextRemove(c *cli.Context) error {
	name, err := contextName(c)
	if err != nil {
		return err
	}
	s, err := newContextSession(c)
	if err != nil {
		return err
	}
	if err := contexts.Default().Remove(name); err != nil {
		return err
	}
	return s.Print.Report(printing.Report{Text: printing.Plain(fmt.Sprintf("Removed context %q.\n", name)), Value: session.Fields{"removed": name}})
}
