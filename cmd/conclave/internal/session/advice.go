package session

import (
	"cmp"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/client/contexts"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/globals"
	"github.com/conclave-kv/conclave/internal/base/errcode"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// Command returns a command line that reaches the session's cluster as the same user, in any shell and directory. It
// has no password or token. words are the command, its flags and its arguments.
func (s *Session) Command(words ...string) string {
	return term.ShellJoin(slices.Concat([]string{cmdline.Conclave}, s.ConnectionFlags(true), words))
}

// ConnectionFlags returns the global flags that select the session's cluster and user. Unless they are for
// anyShell, they omit what the variables of this shell supply.
func (s *Session) ConnectionFlags(anyShell bool) (words []string) {
	flags := FlagSettings(s.CLI)
	global := cmdline.Globals(s.CLI)
	if s.Settings.Name != "" {
		words = append(words, "--context", s.Settings.Name)
	} else if defaultContext(s.CLI) != "" { // a pasted command must not fall back to it
		flags = s.Settings
		anyShell = true
	}
	if s.ownCert {
		flags.Cert = s.TLS.Cert
		flags.Key = s.TLS.Key
	}
	if flags.User != "" {
		flags.User = s.Identity.User
	}

	needed := func(flag string) bool { return anyShell || cmdline.Source(s.CLI, flag) == "" }
	for _, f := range flags.Settings() {
		if abs, err := filepath.Abs(f.Value); f.IsFile && anyShell && err == nil {
			f.Value = abs
		}
		if needed(f.Flag) {
			words = append(words, "--"+f.Flag, bootstrap.HideUsers(f.Value))
		}
	}

	for _, flag := range []string{"insecure-discovery", "insecure-transport", "insecure-skip-tls-verify"} {
		if global.IsSet(flag) && needed(flag) {
			words = append(words, fmt.Sprintf("--%s=%t", flag, global.Bool(flag)))
		}
	}
	if s.Identity.Source == "--auth-jwt-token" { // without it, the command would act as another user
		words = append(words, "--auth-jwt-token", "TOKEN")
	}
	return words
}

// defaultContext returns the name of the context that a command without flags uses, or "".
func defaultContext(c *cli.Context) string {
	current, _ := contexts.Default().Current() // only for messages
	return cmp.Or(cmdline.Global(c, globals.Context), current)
}

// CommandLine returns a command that reaches the cluster of an application's last session from the same shell.
func CommandLine(app *cli.App, args ...string) string {
	return problem.Remedy{}.Run(args...).CommandLine(Connection(app))
}

// Advice adds the connection flags of an application's last session to the commands in prose that was written
// elsewhere, such as by a member. For new text, use a problem.Remedy or CommandLine.
func Advice(app *cli.App, message string) string {
	connection := Connection(app)
	if len(connection) == 0 {
		return message
	}
	return errcode.InsertFlags(message, term.ShellJoin(connection), func(words []string) bool {
		command := &cli.Command{Subcommands: app.Commands}
		for _, word := range words {
			next := command.Command(word)
			if next == nil {
				break
			}
			command = next
		}
		return len(command.Subcommands) == 0
	})
}

// Warn prints a warning to standard error.
func Warn(c *cli.Context, text string) {
	PrintMessage(c.App.ErrWriter, "Warning: ", Advice(c.App, text))
}

// PrintMessage prints an error, a hint or a warning. On a terminal it wraps the text, but never inside a command.
func PrintMessage(w io.Writer, label, text string) {
	fmt.Fprintln(w, wrapMessage(w, label, text))
}

func wrapMessage(w io.Writer, label, text string) string {
	text = label + text
	if term.IsScreen(w) {
		const glue = "\x00" // takes the place of the spaces at which no line may end
		text = errcode.GlueCommands(strings.ReplaceAll(text, glue, `\x00`), glue)
		text = strings.ReplaceAll(term.Fit(text, term.Columns(w), len(label)), glue, " ")
	}
	return text
}
