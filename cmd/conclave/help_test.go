package main

import (
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// The overview fits an 80x24 terminal and lists all commands.
func TestHelp_firstScreen(t *testing.T) {
	var b strings.Builder
	overview(&b)
	lines := strings.Split(strings.TrimSpace(b.String()), "\n")
	if len(lines) > 23 { // and the prompt
		t.Errorf("it has %d lines", len(lines))
	}
	for _, line := range lines {
		if utf8.RuneCountInString(line) > 80 {
			t.Errorf("too wide: %s", line)
		}
	}

	var grouped []string
	for _, g := range groups {
		grouped = append(grouped, strings.Fields(g.commands)...)
	}
	slices.Sort(grouped)

	var all []string
	for _, c := range newProgram(cmdline.Conclave, cmdline.Streams{}).Commands {
		if !c.Hidden {
			all = append(all, c.Name)
		}
	}
	slices.Sort(all)

	if !slices.Equal(grouped, all) {
		t.Errorf("the groups in help.go have %v,\nand there are %v", grouped, all)
	}
}

// Each command has an example, which the program reads as that command.
func TestHelp_examples(t *testing.T) {
	used := 0
	walkLeafCommands(newProgram(cmdline.Conclave, cmdline.Streams{}).Commands, "", func(path, _ string) {
		if len(examples[path]) == 0 {
			t.Errorf("examples.go has none for conclave %s: add a line that a newcomer would type", path)
		}
		used++

		for _, example := range examples[path] {
			words := slices.DeleteFunc(strings.Fields(example), func(w string) bool { return strings.ContainsAny(w[:1], "<>") })
			line, err := cmdline.Arrange(newProgram(cmdline.Conclave, cmdline.Streams{}), words[1:])
			if err != nil {
				t.Errorf("%s: %v", example, err)
			} else if got := pathOf(line.Words); got != path || words[0] != cmdline.Conclave {
				t.Errorf("%s: it is about %q, and not %q", example, got, path)
			}
		}
	})

	if used != len(examples) {
		t.Errorf("examples.go has %d commands, and there are %d", len(examples), used)
	}
}

func pathOf(words []*cli.Command) string {
	var names []string
	for _, w := range words {
		names = append(names, w.Name)
	}
	return strings.Join(names, " ")
}

// On a terminal, all help fits the width and loses no word. Only examples may be wider.
func TestHelp_fitsTheTerminal(t *testing.T) {
	pages := []string{"", "flags", "commands", "options", "cert"}
	walkLeafCommands(newProgram(cmdline.Conclave, cmdline.Streams{}).Commands, "", func(path, _ string) { pages = append(pages, path) })
	for _, page := range pages {
		var piped, screen strings.Builder
		args := strings.Fields("help " + page)
		run(args, cmdline.Streams{Out: &piped, Err: &piped})
		run(args, cmdline.Streams{Out: term.NewScreen(&screen, 80, false), Err: &screen})
		if !slices.Equal(strings.Fields(piped.String()), strings.Fields(screen.String())) {
			t.Errorf("help %s has other words on a terminal:\n%s", page, screen.String())
		}
		for line := range strings.SplitSeq(screen.String(), "\n") {
			if utf8.RuneCountInString(line) > 80 && !example().MatchString(line) {
				t.Errorf("help %s is too wide: %s", page, line)
			}
		}
	}
}

func TestErrors_fitTheTerminal(t *testing.T) {
	var b strings.Builder
	run([]string{"zzzzzzzz"}, cmdline.Streams{Out: &b, Err: term.NewScreen(&b, 60, false)})
	lines := strings.Split(b.String(), "\n")
	if len(lines) < 3 || slices.ContainsFunc(lines, func(line string) bool { return len(line) > 60 }) {
		t.Errorf("got:\n%s", b.String())
	}
}

// run executes one command line as conclave.
func run(args []string, std cmdline.Streams) int { return runAs(cmdline.Conclave, args, std) }
