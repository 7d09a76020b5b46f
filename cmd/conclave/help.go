package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/settings"
	"github.com/conclave-kv/conclave/internal/base/lazy"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// commonCommands are the most common command lines, in the order in which a new user needs them.
var commonCommands = []struct{ line, about string }{
	{"conclave dev", "Start a local test cluster"},
	{"conclave put greeting hello", "Write a key"},
	{"conclave get greeting", "Read a key"},
	{"conclave --discovery-srv example.com", "Start a member with DNS discovery"},
	{"conclave cert issue ...", "Issue a client certificate"},
	{"conclave user|role ...", "Manage users and permissions"},
}

// groups lists the commands by task. A test checks that each command is in one group.
var groups = []struct{ title, commands string }{
	{"Keys", "get put del edit tree txn watch lease context console"},
	{"Services", "lock elect register gateway grpc-proxy"},
	{"Members", "member move-leader endpoint alarm compaction defrag"},
	{"Diagnostics", "status doctor debug check recover reset restore"},
	{"Backups", "import export history revert snapshot make-mirror follow"},
	{"Users", "user role auth login-rule apply limits top audit"},
	{"Certificates", "cert join-token cluster-secret host-key recovery-key"},
	{"Installation", "dev discovery dns upgrade downgrade completion version"},
}

// localCommands do not connect to a cluster, so the global flags do not apply to them.
var localCommands = []string{"dev", "version", "recover", "reset", "restore", "dns serve", "discovery serve", "cert ca init", "cert ca import", "cert show", "cluster-secret new", "host-key new", "completion", "context list", "context use", "context remove"}

// printHelp prints a topic, the help of a command, or else an introduction. Under the names of
// etcd's programs it prints everything at once, as they do.
func printHelp(w io.Writer, line cmdline.Line) error {
	var b strings.Builder
	switch {
	case line.Topic != "":
		topic(&b, line.App, line.Topic)
	case len(line.Words) > 0:
		commandHelp(&b, line.App, line.Words)
	case line.App.Name != cmdline.Conclave:
		etcdProgramHelp(&b, line.App)
	default:
		overview(&b)
	}

	text := b.String()
	if term.IsScreen(w) {
		text = wrapHelp(text, term.Columns(w))
	}
	_, err := io.WriteString(w, text)
	return err
}

var (
	paragraph = lazy.Regexp(`(?m)^\S.*(\n\S.*)+`)
	example   = lazy.Regexp(`^  conclave( \S+)+$`)
)

// wrapHelp wraps help to the width of a terminal. Examples stay on one line, so that they can be copied.
func wrapHelp(text string, width int) string {
	lines := strings.Split(paragraph().ReplaceAllStringFunc(text, strings.NewReplacer("\n", " ").Replace), "\n")
	for i, line := range lines {
		if !example().MatchString(line) {
			lines[i] = term.Fit(line, width, 0)
		}
	}
	return strings.Join(lines, "\n")
}

// overview is the first screen: 80 columns and 24 lines.
func overview(b *strings.Builder) {
	b.WriteString("conclave is a replicated key-value store that is compatible with etcd v3.\n\n")
	table(b, func(row func(string, string)) {
		for _, s := range commonCommands {
			row(s.line, s.about)
		}
	})

	b.WriteString("\nCommands:\n")
	table(b, func(row func(string, string)) {
		for _, g := range groups {
			row(g.title, strings.ReplaceAll(g.commands, " ", ", "))
		}
	})

	b.WriteString("\nMore:\n")
	table(b, func(row func(string, string)) {
		row("conclave COMMAND --help", "Show a command's flags and examples")
		row("conclave help commands", "List all commands")
		row("conclave help flags", "List the server flags, such as --data-dir")
	})
}

// topic is help about all commands or all flags of one kind.
func topic(b *strings.Builder, app *cli.App, name string) {
	switch name {
	case cmdline.TopicCommands:
		table(b, func(row func(string, string)) { walkLeafCommands(app.Commands, "", row) })
	case cmdline.TopicFlags:
		fmt.Fprintf(b, "Run without a command to start a member: %s [flags]\n", app.Name)
		serverHelp(b)
	case cmdline.TopicOptions:
		b.WriteString("Global flags, for all commands that connect to a cluster:\n\n")
		table(b, func(row func(string, string)) { flagRows(globalFlags(app), row) })
		b.WriteString(globalVariables)
	}
}

// globalVariables ends a list of global flags.
const globalVariables = "\nFlags can also be set in the environment: --endpoints is CONCLAVE_ENDPOINTS or ETCDCTL_ENDPOINTS.\n"

// etcdProgramHelp prints the help for a binary that was started under the name of one of etcd's programs.
func etcdProgramHelp(b *strings.Builder, app *cli.App) {
	if cmdline.Serves(app.Name) {
		fmt.Fprintf(b, "%s: the conclave server\n\nUsage: %s [flags]\n", app.Name, app.Name)
		walkLeafCommands(app.Commands, "", func(words, _ string) { fmt.Fprintf(b, "       %s %s [flags]\n", app.Name, words) })
		serverHelp(b)
		return
	}

	fmt.Fprintf(b, "%s: conclave commands\n\nUsage: %s COMMAND [flags]\n\nCommands:\n", app.Name, app.Name)
	table(b, func(row func(string, string)) { walkLeafCommands(app.Commands, "", row) })
	flagHelp(b, "Global flags", globalFlags(app))
	fmt.Fprintf(b, "\nUse \"%s COMMAND --help\" for more about a command, and \"conclave --help\" for all commands.\n", app.Name)
}

// serverHelp prints the server's flags by group.
func serverHelp(b *strings.Builder) {
	// Each iteration consumes the consecutive flags of one group.
	for flags := settings.Flags(); len(flags) > 0; {
		group := flags[0].Group
		fmt.Fprintf(b, "\n%s:\n", group)
		table(b, func(row func(string, string)) {
			for ; len(flags) > 0 && flags[0].Group == group; flags = flags[1:] {
				f := flags[0]
				if f.Default != "" {
					f.Usage += " (default: " + f.Default + ")"
				}
				row(serverFlag(f), f.Usage)
			}
		})
	}
	b.WriteString("\nFlags can also be set in the environment: --data-dir is CONCLAVE_DATA_DIR or ETCD_DATA_DIR.\n" +
		"Set boolean flags with =, as in --pre-vote=false.\n")
}

// walkLeafCommands calls row for every command that can run, with its words.
func walkLeafCommands(cmds []*cli.Command, parentPath string, row func(string, string)) {
	for _, c := range cmds {
		if len(c.Subcommands) > 0 {
			walkLeafCommands(c.Subcommands, parentPath+c.Name+" ", row)
		} else if !c.Hidden {
			row(parentPath+c.Name, c.Usage)
		}
	}
}

func commandHelp(b *strings.Builder, app *cli.App, words []*cli.Command) {
	names := []string{app.Name}
	for _, w := range words {
		names = append(names, w.Name)
	}

	c := words[len(words)-1]
	fmt.Fprintf(b, "%s\n\n", c.Usage)
	if len(c.Subcommands) > 0 {
		fmt.Fprintf(b, "Usage: %s COMMAND\n\nCommands:\n", strings.Join(names, " "))
		table(b, func(row func(string, string)) { walkLeafCommands(c.Subcommands, "", row) })
		return
	}

	fmt.Fprintf(b, "Usage: %s\n", strings.TrimSpace(strings.Join(names, " ")+" [flags] "+c.ArgsUsage))
	path := strings.Join(names[1:], " ")
	if lines := examples[path]; len(lines) > 0 {
		b.WriteString("\nExamples:\n")
		for _, line := range lines {
			fmt.Fprintf(b, "  %s%s\n", app.Name, strings.TrimPrefix(line, cmdline.Conclave))
		}
	}
	if c.Description != "" {
		fmt.Fprintf(b, "\n%s\n", c.Description)
	}

	flagHelp(b, "Flags", c.Flags)
	switch {
	case slices.Contains(localCommands, path):
	case app.Name == cmdline.Etcdutl:
		flagHelp(b, "Global flags", globalFlags(app))
	default:
		fmt.Fprintf(b, "\nUse \"%s options\" for a list of global flags, such as --endpoints and --write-out.\n", app.Name)
	}
}

// globalFlags returns the global flags that apply to a program. etcdutl does not connect to a cluster.
func globalFlags(app *cli.App) []cli.Flag {
	if app.Name != cmdline.Etcdutl {
		return app.Flags
	}
	return slices.DeleteFunc(slices.Clone(app.Flags), func(f cli.Flag) bool {
		return !slices.Contains([]string{"write-out", "hex", "timeout"}, f.Names()[0])
	})
}

func flagHelp(b *strings.Builder, title string, flags []cli.Flag) {
	if len(flags) == 0 {
		return
	}
	fmt.Fprintf(b, "\n%s:\n", title)
	table(b, func(row func(string, string)) { flagRows(flags, row) })
}

// flagRows calls row for every flag that is shown, with how it is written and what it does.
func flagRows(flags []cli.Flag, row func(string, string)) {
	for _, f := range flags {
		doc, ok := f.(cli.DocGenerationFlag)
		if visible, hasVisibility := f.(cli.VisibleFlag); !ok || (hasVisibility && !visible.IsVisible()) {
			continue
		}

		syntax := "--" + f.Names()[0]
		for _, short := range f.Names()[1:] {
			if len(short) == 1 { // the others are earlier spellings
				syntax = "-" + short + ", " + syntax
			}
		}

		usage := doc.GetUsage()
		if doc.TakesValue() {
			syntax += " " + valueName(f, f.Names()[0])
		}
		if def := doc.GetValue(); !slices.Contains([]string{"", "0", "0s", "false"}, def) {
			usage += " (default: " + strings.Trim(def, "[]") + ")"
		}
		row(syntax, usage)
	}
}

// serverFlag returns a flag of the server as it is written.
func serverFlag(f settings.Flag) string {
	if f.Boolean {
		return "--" + f.Name
	}
	return "--" + f.Name + " " + valueName(nil, f.Name)
}

// valueNames are the placeholders for the values of flags, by the flag's name or its last word.
var valueNames = map[string]string{
	"file": "FILE", "cacert": "FILE", "cert": "FILE", "key": "FILE", "dir": "DIR", "url": "URL", "urls": "URLS", "endpoints": "URLS",
	"name": "NAME", "context": "NAME", "user": "NAME", "role": "NAME", "member": "NAME", "prefix": "PREFIX", "lease": "ID",
	"at": "TIME", "since": "TIME", "until": "TIME", "rev": "REVISION", "ttl": "DURATION", "timeout": "DURATION", "interval": "DURATION",
	"kube-encryption-key": "NAME", "restore-to": "TIME", "restore-incarnation": "ID",
	"read": "PREFIX", "write": "PREFIX", "readwrite": "PREFIX", "cert-out": "DIR", "join-token": "FILE",
}

// valueName returns the placeholder for the value of a flag. f is nil for the server's flags.
func valueName(f cli.Flag, name string) string {
	fallback := "VALUE"
	switch f.(type) {
	case *cli.DurationFlag:
		return "DURATION"
	case *cli.IntFlag, *cli.Int64Flag, *cli.UintFlag, *cli.Uint64Flag:
		fallback = "NUMBER"
	}
	return cmp.Or(valueNames[name], valueNames[name[strings.LastIndex(name, "-")+1:]], fallback)
}

// table writes two aligned columns.
func table(b *strings.Builder, rows func(row func(string, string))) {
	t := tabwriter.NewWriter(b, 0, 0, 3, ' ', 0)
	rows(func(left, right string) { fmt.Fprintf(t, "  %s\t%s\n", left, right) })
	_ = t.Flush() // into memory
}
