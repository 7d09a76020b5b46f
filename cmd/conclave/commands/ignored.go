package commands

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/globals"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/cmd/conclave/settings"
)

// ReportIgnored makes the command of a line start with a warning for each flag, argument and
// environment variable that it accepts but does not use.
func ReportIgnored(line cmdline.Line) {
	var words []string
	for _, w := range line.Words {
		words = append(words, w.Name)
	}
	leaf := line.Words[len(line.Words)-1]
	if leaf.Hidden || leaf.Name == "completion" { // a shell runs these
		return
	}
	leaf.Before = func(c *cli.Context) error {
		for _, text := range slices.Concat(ignoredInputWarnings(c, strings.Join(words, " ")), cmdline.UnknownVariables(c)) {
			session.Warn(c, text)
		}
		return nil
	}
}

// ignoredInputWarnings returns one sentence for each reason why the command at path ignores some input.
func ignoredInputWarnings(c *cli.Context, path string) (out []string) {
	var reported []string
	add := func(names []string, reason string) {
		names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(reported, name) })
		if len(names) > 0 {
			reported = append(reported, names...)
			out = append(out, settings.Ignoring(names, reason))
		}
	}

	for _, r := range unusedFlags {
		if r.appliesTo(path) && (r.when == nil || r.when(c)) {
			add(givenFlags(c, r.flags), r.reason)
		}
	}

	if used, ok := usedArguments[path]; ok && c.NArg() > used.count {
		var extra []string
		for _, arg := range c.Args().Slice()[used.count:] {
			extra = append(extra, fmt.Sprintf("argument %q", bootstrap.HideUsers(arg)))
		}
		add(extra, used.why)
	}

	add(unreadVariables(c, path), "this command does not read the server's settings; pass them as flags")
	return out
}

func givenFlags(c *cli.Context, names []string) (out []string) {
	for _, name := range names {
		from := c
		if isGlobal(name) {
			from = cmdline.Globals(c)
		}
		if from.IsSet(name) {
			out = append(out, "--"+name)
		}
	}
	return out
}

// globalNames are the long names of the global flags. urfave/cli runs a regular expression each time it returns one.
var globalNames = func() (names []string) {
	for _, f := range globals.Flags() {
		names = append(names, f.Names()[0])
	}
	return names
}()

func isGlobal(name string) bool { return slices.Contains(globalNames, name) }

// unreadVariables returns the server's variables that a user would expect to apply to a command
// that works on a member's files. Variables of client flags are not reported: a shell has them
// for other commands.
func unreadVariables(c *cli.Context, path string) (out []string) {
	recoversDirectory := path == "recover" && c.IsSet("data-dir")
	if !recoversDirectory && !strings.HasPrefix(path, "snapshot ") {
		return nil
	}
	var names []string
	for _, f := range c.Command.Flags {
		if name := f.Names()[0]; settings.Known(name) && !c.IsSet(name) {
			names = append(names, name)
		}
	}
	if path == "snapshot restore" && !c.IsSet("initial-cluster") {
		names = append(names, "config-file", "discovery-srv", "discovery-dns")
	}
	for _, name := range names {
		out = append(out, settings.SetVariables(os.Environ(), name)...)
	}
	return out
}
