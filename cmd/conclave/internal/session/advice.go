package session

import (
	"cmp"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/globals"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/client/contexts"
)

// Command returns a command line that reaches the session's cluster as the same user, in any shell and directory. It
// has no password or token. words are the command, its flags and its arguments.
func (s *Session) Command(words ...string) string {
	return term.ShellJoin(slices.Concat([]string{cmdline.Conclave}, s.ConnectionFlags(true), words))
}

// ConnectionFlags returns the global flags that select the session's cluster and user. Unless they are for
// anyShell, they omit what the variables of this shell supply.
func (s *Session) ConnectionFlags(anyShell bool) (words []string) {
	flags, g := FlagSettings(s.CLI), cmdline.Globals(s.CLI)
	if s.Settings.Name != "" {
		words = append(words, "--context", s.Settings.Name)
	} else if defaultContext(s.CLI) != "" { // a pasted command must not fall back to it
		flags, anyShell = s.Settings, true
	}
	if s.ownCert {
		flags.Cert, flags.Key = s.TLS.Cert, s.TLS.Key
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
		if g.IsSet(flag) && needed(flag) {
			words = append(words, fmt.Sprintf("--%s=%t", flag, g.Bool(flag)))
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

var (
	mention = regexp.MustCompile(`\bconclave(?: [a-z][a-z-]*){1,3}"?`)
	// notHere matches the commands that do not connect, that messages send to another host, or that are only named.
	notHere = regexp.MustCompile(`^conclave (context|dev|recover|reset|version|completion|dns|discovery|host-key|cluster-secret new|` +
		`snapshot (restore|list|get|status|keygen)|cert (show|request|issue|ca init|ca import)|doctor (on|with)|follow")`)
)

// Advice adds the connection flags of an application's last session to the commands that a message recommends,
// so that they reach the same cluster when they are pasted into the same shell.
func Advice(app *cli.App, message string) string {
	connection := Connection(app)
	if len(connection) == 0 {
		return message
	}
	program := term.ShellJoin(append([]string{cmdline.Conclave}, connection...))
	return mention.ReplaceAllStringFunc(message, func(text string) string {
		command := &cli.Command{Subcommands: app.Commands}
		for _, word := range strings.Fields(strings.TrimSuffix(text, `"`))[1:] {
			next := command.Command(word)
			if next == nil {
				break
			}
			command = next
		}
		if len(command.Subcommands) > 0 || notHere.MatchString(text) {
			return text
		}
		return program + strings.TrimPrefix(text, cmdline.Conclave)
	})
}

// Warn prints a warning to standard error.
func Warn(c *cli.Context, text string) {
	PrintMessage(c.App.ErrWriter, "Warning: ", Advice(c.App, text))
}

// pasted matches an indented line, or a command up to the end of its clause.
var pasted = regexp.MustCompile(`(?m)^\s+conclave .*|\bconclave .*?(?:[;,.:)"] | (?:and|or|to|on|with|for|if|is|shows) |$)`)

// PrintMessage prints an error, a hint or a warning. On a terminal it wraps the text, but never inside a command.
func PrintMessage(w io.Writer, label, text string) {
	fmt.Fprintln(w, fit(w, label, text))
}

func fit(w io.Writer, label, text string) string {
	text = label + text
	if term.IsScreen(w) {
		const glue = "\x00" // takes the place of the spaces at which no line may end
		text = pasted.ReplaceAllStringFunc(strings.ReplaceAll(text, glue, `\x00`), func(command string) string {
			return strings.ReplaceAll(command[:len(command)-1], " ", glue) + command[len(command)-1:]
		})
		text = strings.ReplaceAll(term.Fit(text, term.Columns(w), len(label)), glue, " ")
	}
	return text
}
