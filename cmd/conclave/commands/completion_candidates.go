package commands

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/client/contexts"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/settings"
	"github.com/conclave-kv/conclave/internal/base/lazy"
	"github.com/conclave-kv/conclave/internal/base/override"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// Candidates is the hidden command that the scripts of completion call.
const Candidates = "__complete"

const (
	// completionTimeout bounds the request to the cluster. Including startup, the shell then blocks for
	// less than half a second.
	completionTimeout = 400 * time.Millisecond
	maxLineBytes      = 1 << 20
)

// candidate is a possible completion of the word at the cursor.
type candidate struct{ text, description string }

func candidatesCommand() *cli.Command {
	return &cli.Command{
		Name:        Candidates,
		Usage:       "Print completions for the line on standard input (used by the completion scripts)",
		ArgsUsage:   "<shell> [word breaks]",
		Description: "Fails silently if the shell should complete file names.",
		Hidden:      true,
		Action:      runCandidates,
	}
}

// runCandidates reads the line from its input, since the arguments of a process can be seen
// by others, and the line may have a password.
func runCandidates(c *cli.Context) error {
	line, err := io.ReadAll(io.LimitReader(c.App.Reader, maxLineBytes))
	if err != nil {
		return exit.ErrSilent
	}

	shell := c.Args().First()
	typed, ok := parsePartialLine(shell, string(line), c.Args().Get(1))
	if !ok {
		return exit.ErrSilent
	}
	typed.program = c.App.Name

	ctx, cancel := context.WithTimeout(c.Context, cmp.Or(override.CompletionTime, completionTimeout))
	defer cancel()
	found, known := candidates(ctx, c.App, typed)
	if !known {
		return exit.ErrSilent
	}

	var out strings.Builder
	for _, f := range found {
		if !strings.HasPrefix(f.text, typed.current) || !term.IsPrintable(f.text) {
			continue
		}
		// zsh and fish get whole candidates with descriptions. bash gets only the quoted text to insert.
		if shell != "bash" {
			out.WriteString(f.text)
			if f.description != "" && term.IsPrintable(f.description) {
				out.WriteString("\t" + f.description)
			}
			out.WriteByte('\n')
		} else if word, ok := quoted(f.text[typed.keptPrefixLen:], typed.quote); ok {
			out.WriteString(word + "\n")
		}
	}

	_, err = io.WriteString(c.App.Writer, out.String())
	return err
}

// candidates lists what could be at the cursor. Some candidates may not begin like the word
// there. It returns false if the candidates are unknown, as for file names.
func candidates(ctx context.Context, app *cli.App, typed partialLine) ([]candidate, bool) {
	line, err := cmdline.Begin(app, typed.before)
	if line.Awaits != "" {
		return valuesOfFlag(ctx, line, line.Awaits, "", typed)
	}
	if err != nil || (line.Help && line.Leaf()) {
		return nil, true
	}

	if strings.HasPrefix(typed.current, "-") && !slices.Contains(typed.before, "--") {
		if flag, value, ok := strings.Cut(typed.current, "="); ok {
			typed.current = value
			return valuesOfFlag(ctx, line, strings.TrimLeft(flag, "-"), flag+"=", typed)
		}
		return flagCandidates(line), true
	}
	if line.Leaf() {
		return argumentCandidates(ctx, line, typed)
	}

	var out []candidate
	for _, c := range line.Children() {
		if !c.Hidden {
			out = append(out, candidate{c.Name, c.Usage})
		}
	}
	return out, true
}

// flagCandidates are the flags of the command and the global flags, and the server's flags if
// there is no command yet.
func flagCandidates(line cmdline.Line) []candidate {
	flags := line.App.Flags
	if n := len(line.Words); n > 0 {
		flags = slices.Concat(line.Words[n-1].Flags, flags)
	}

	var out []candidate
	add := func(name, usage string) {
		text := "--" + name
		if !slices.ContainsFunc(out, func(c candidate) bool { return c.text == text }) {
			out = append(out, candidate{text, usage})
		}
	}

	for _, f := range flags {
		if visible, hasVisibility := f.(cli.VisibleFlag); hasVisibility && !visible.IsVisible() {
			continue
		}
		if doc, ok := f.(cli.DocGenerationFlag); ok {
			add(f.Names()[0], doc.GetUsage())
		}
	}

	if len(line.Words) == 0 && cmdline.Serves(line.App.Name) {
		for _, f := range settings.Flags() {
			add(f.Name, f.Usage)
		}
	}
	return out
}

// flagChoices are the values of the flags that have a fixed set. A command before the name takes precedence.
var flagChoices = map[string]string{
	"write-out": "fields json protobuf simple table", "order": "ASCEND DESCEND", "sort-by": "CREATE KEY MODIFY VALUE VERSION",
	"consistency": "l s", "profile": "client server peer", "output": "bind route53 text",
	"initial-cluster-state": "new existing auto", "client-cert-user": "cn uri dns", "tls-min-version": "TLS1.2 TLS1.3",
	"tls-max-version": "TLS1.2 TLS1.3", "auto-compaction-mode": "periodic revision", "log-level": "debug info warn error panic fatal",
	"log-format": "json text console", "metrics": "basic extensive", "audit-level": "none denied writes all",
	"by": "user role prefix", "load": "s m l xl", "leased-keys": "skip include detach", "backup-credentials-source": "static web-identity container instance",
	"format": "dir json yaml env", "import leased-keys": "skip include", "tree sort-by": "name size",
}

// valuesOfFlag lists a flag's values, each prefixed with head.
func valuesOfFlag(ctx context.Context, line cmdline.Line, name, head string, typed partialLine) ([]candidate, bool) {
	out, known := nameCandidates(ctx, "--"+name, typed)
	if len(line.Words) > 0 && flagChoices[line.Words[0].Name+" "+name] != "" {
		name = line.Words[0].Name + " " + name
	}
	if choices, ok := flagChoices[name]; ok {
		out = choicesOf(strings.Fields(choices))
		known = true
	}
	for i := range out {
		out[i].text = head + out[i].text
	}
	return out, known
}

func choicesOf(words []string) []candidate {
	var out []candidate
	for _, w := range words {
		out = append(out, candidate{text: w})
	}
	return out
}

var (
	// argumentPattern is one argument in a command's help.
	argumentPattern = lazy.Regexp(`<([^>]*)>|\[([^\]]*)\]`)
	// filesPattern matches arguments in the help that are files or programs.
	filesPattern = lazy.Regexp(`(?i)file|dir|exec-command`)
)

// lookups are the requests that complete a flag, or an argument by its name in the help.
var lookups = []struct {
	takes lazy.Pattern
	query lookup
}{
	{lazy.Regexp(`^(key|prefix|key or prefix|range_end|endkey|lockname|election-name|--prefix|--namespace)$`), lookupKeys},
	{lazy.Regexp(`^(user name|user or host name|--user|--cn)$`), lookupUsers},
	{lazy.Regexp(`^(role name|--role)$`), lookupRoles},
	{lazy.Regexp(`^(member\w+ or \w+|--member)$`), lookupMemberNames},
	{lazy.Regexp(`^--member-id$`), lookupMembers},
	{lazy.Regexp(`^(leaseID|--lease)$`), lookupLeases},
	{lazy.Regexp(`^token ID$`), lookupTokens},
	{lazy.Regexp(`^rule name$`), lookupLoginRules},
}

// nameCandidates lists the existing names for a flag or an argument. It returns false if that takes none.
func nameCandidates(ctx context.Context, parameter string, typed partialLine) ([]candidate, bool) {
	if parameter == "context name" || parameter == "--context" || parameter == "--save-context" {
		var out []candidate
		list, _ := contexts.Default().List() // a damaged one is not offered
		for _, saved := range list {
			out = append(out, candidate{saved.Name, saved.Location()})
		}
		return out, true
	}

	for _, l := range lookups {
		if !l.takes().MatchString(parameter) {
			continue
		}
		if strings.HasPrefix(parameter, "memberID") && typed.program == cmdline.Etcdctl { // it takes no names
			l.query = lookupMembers
		}
		return queryCluster(ctx, typed, l.query), true
	}
	return nil, false
}

func argumentCandidates(ctx context.Context, line cmdline.Line, typed partialLine) ([]candidate, bool) {
	command := line.Words[len(line.Words)-1]
	var name string
	if arguments := argumentPattern().FindAllStringSubmatch(command.ArgsUsage, -1); len(line.Rest) < len(arguments) {
		name = arguments[len(line.Rest)][1] + arguments[len(line.Rest)][2]
	}

	switch {
	case strings.Contains(name, "|"):
		return choicesOf(strings.Split(name, "|")), true
	case name == "permission type":
		return choicesOf([]string{"read", "write", "readwrite"}), true
	case name == "right":
		return choicesOf(auth.Rights), true
	case command.Name == "add": // the name is to be a new one
		return nil, true
	}

	found, known := nameCandidates(ctx, name, typed)
	return found, known || !filesPattern().MatchString(command.ArgsUsage)
}
