package commands

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/cmd/conclave/printing"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/client/contexts"
	"github.com/conclave-kv/conclave/pki/certificate"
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
				Name: "use", Usage: "Set the current context", ArgsUsage: "<name>", Action: runContextUse,
				Flags: []cli.Flag{&cli.BoolFlag{Name: "none", Usage: "unset the current context"}},
			},
			{Name: "show", Usage: "Show a context, by default the one that commands use", ArgsUsage: "[name]", Action: runContextShow},
			{
				Name: "add", Usage: "Save the connection flags as a context", ArgsUsage: "<name>", Action: runContextAdd,
				Description: "Saves --endpoints, --discovery-srv or --discovery-dns, the paths of the certificate files, and --user, from flags or variables.\n" +
					"The context becomes current if no other one is.",
				Flags: []cli.Flag{&cli.BoolFlag{Name: "force", Usage: "replace an existing context"}},
			},
			{
				Name: "remove", Usage: "Remove a context", ArgsUsage: "<name>", Action: runContextRemove,
				Description: "Also deletes the certificate and key that --save-context stored with it. The certificate is not revoked.",
			},
		},
	}
}

// contextInfo is a context as it is printed.
type contextInfo struct {
	contexts.Context
	Current bool `json:"current"`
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
	list, damaged := contexts.Default().List()
	current, err := contexts.Default().Current()
	if err != nil {
		return err
	}
	infos, rows := []contextInfo{}, [][]string{{"Current", "Name", "Cluster", "User"}}
	table := term.NewTable(term.Column{Name: "current"}, term.Column{Name: "name"}, term.Column{Name: "cluster", Wrap: true}, term.Column{Name: "user"})
	for _, saved := range list {
		mark, user := "", saved.User
		if saved.Name == current {
			mark = "*"
		}
		if name, _ := certificateOf(saved); user == "" {
			user = name
		}
		infos, rows = append(infos, contextInfo{saved, mark != ""}), append(rows, []string{mark, saved.Name, saved.Location(), user})
		table.Row(mark, saved.Name, strings.ReplaceAll(saved.Location(), ",", " "), user)
	}
	session.WarnContextDisabled(c)
	return errors.Join(damaged, s.Print.Report(printing.Report{
		Text: func(w io.Writer) error {
			for _, saved := range list {
				fmt.Fprintln(w, saved.Name)
			}
			return nil
		},
		Screen: func(w io.Writer) error {
			if len(list) == 0 {
				_, err := fmt.Fprintln(w, "No contexts. To create one, see conclave context add --help.")
				return err
			}
			return table.Print(w)
		},
		Table: rows,
		Value: map[string]any{"contexts": infos},
	}))
}

// certificateOf returns the name and the expiry of a context's certificate, if it has a readable one.
func certificateOf(saved contexts.Context) (name string, notAfter time.Time) {
	text, _ := os.ReadFile(saved.Cert) // commands that connect report this
	cert, err := certificate.FirstCertificate(text)
	if err != nil {
		return "", notAfter
	}
	return cert.Subject.CommonName, cert.NotAfter
}

func runContextShow(c *cli.Context) error {
	s, err := session.NewLocal(c)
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
	return reportContext(s, saved, func(w io.Writer) error {
		fmt.Fprintf(w, "name: %s\n", saved.Name)
		for _, f := range settingsOf(saved) {
			fmt.Fprint(w, term.Sprintf(w, "%s: %s\n", f.flag, f.value))
		}
		if name, notAfter := certificateOf(saved); !notAfter.IsZero() {
			fmt.Fprint(w, term.Sprintf(w, "certificate: user %s, not after %s\n", name, notAfter.UTC().Format(time.RFC3339)))
		}
		return nil
	})
}

func reportContext(s *session.Session, saved contexts.Context, text func(io.Writer) error) error {
	current, err := contexts.Default().Current()
	if err != nil {
		return err
	}
	return s.Print.Report(printing.Report{Text: text, Value: contextInfo{saved, current == saved.Name}})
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
	name, text := "", "No context is current."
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
	return s.Print.Report(printing.Report{
		Text:  func(w io.Writer) error { _, err := fmt.Fprintln(w, text); return err },
		Value: map[string]string{"current": name},
	})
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
	for _, f := range settingsOf(saved) {
		if _, err := os.Stat(f.value); f.isFile && err != nil {
			return exit.Failf(exit.BadArgs, "--%s: %w", f.flag, err)
		}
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
	return reportContext(s, saved, func(w io.Writer) error { _, err := fmt.Fprintln(w, message); return err })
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
	return s.Print.Report(printing.Report{
		Text:  func(w io.Writer) error { _, err := fmt.Fprintf(w, "Removed context %q.\n", name); return err },
		Value: map[string]string{"removed": name},
	})
}
