package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// A printedCommand is a command that the source code has in a remedy, a hint or any other text.
type printedCommand struct {
	at   token.Position
	args []string
	// complete says that it is printed to be pasted, and not only mentioned in a sentence.
	complete bool
}

// computed stands for an argument that the program computes.
const computed = "VALUE"

// Every command that the product prints has only commands and flags that exist.
func TestRemedies_commandsParse(t *testing.T) {
	t.Parallel()
	app := newProgram(cmdline.Conclave, cmdline.Streams{})
	commands := findPrintedCommands(t, app)

	complete := 0
	for _, c := range commands {
		line, err := cmdline.Arrange(app, append([]string{"--help"}, c.args...)) // which accepts any value
		isGroup := len(line.Words) > 0 && !line.Leaf()
		if err != nil || (c.complete && (isGroup || line.Awaits != "")) {
			t.Errorf("%s: conclave %s: %v", c.at, strings.Join(c.args, " "), err)
		}
		if c.complete {
			complete++
		}
	}

	t.Logf("checked %d commands, of which %d are remedies", len(commands), complete)
	if complete < 100 || len(commands) < 300 {
		t.Error("too few commands were found")
	}
}

func findPrintedCommands(t *testing.T, app *cli.App) (all []printedCommand) {
	files := token.NewFileSet()
	// The commands in package typed are mistakes that it recognizes.
	skipped := []string{".git", ".tools", "bench", "bin", "bootstraptest", "deploy", "test", "testkit", "testdata", "typed"}
	testkit.Must(t, filepath.WalkDir("../..", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains(skipped, entry.Name()):
			return fs.SkipDir
		case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") || strings.HasSuffix(path, ".pb.go"):
			return nil
		}

		file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		ast.Inspect(file, func(node ast.Node) bool {
			if call, ok := node.(*ast.CallExpr); ok {
				if args, ok := remedyArguments(t, files.Position(call.Pos()), call); ok {
					all = append(all, printedCommand{files.Position(call.Pos()), args, call.Ellipsis == token.NoPos})
				}
			}

			text, isText := textOf(node)
			for _, args := range commandsInProse(app, text) {
				all = append(all, printedCommand{at: files.Position(node.Pos()), args: args})
			}
			return !isText
		})
		return nil
	}))
	return all
}

// remedyArguments returns the arguments of conclave if a call builds a command from words.
func remedyArguments(t *testing.T, at token.Position, call *ast.CallExpr) (args []string, ok bool) {
	var name string
	switch f := call.Fun.(type) {
	case *ast.SelectorExpr:
		name = f.Sel.Name
	case *ast.Ident:
		name = f.Name
	}

	for _, arg := range call.Args {
		text, isText := textOf(arg)
		if !isText {
			text = computed
		}
		args = append(args, text)
	}
	if name == "CommandLine" && len(args) > 0 {
		args = args[1:] // the application
	}
	if len(args) == 0 || args[0] == computed {
		return nil, false
	}

	switch name {
	case "RunOnHost":
		if !slices.Contains([]string{"conclave", "chmod", "chown", "mv", "ss", "sudo", "systemctl", "timedatectl"}, args[0]) {
			t.Errorf("%s: %q is not a known program", at, args[0])
		}
		return args[1:], args[0] == "conclave"
	case "Run", "run", "runOnHost", "CommandLine", "Command", "command":
		return args, !strings.ContainsAny(args[0], " %/") && !isPackage(call.Fun, "exec")
	}
	return nil, false
}

func isPackage(function ast.Expr, name string) bool {
	selector, ok := function.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	ident, ok := selector.X.(*ast.Ident)
	return ok && ident.Name == name
}

// textOf returns the value of a string literal, or of a concatenation with one.
func textOf(node ast.Node) (text string, ok bool) {
	switch n := node.(type) {
	case *ast.BasicLit:
		text, err := strconv.Unquote(n.Value)
		return text, err == nil && n.Kind == token.STRING
	case *ast.BinaryExpr:
		left, leftOK := textOf(n.X)
		right, rightOK := textOf(n.Y)
		if n.Op != token.ADD || (!leftOK && !rightOK) {
			return "", false
		}
		if !leftOK {
			left = computed
		}
		if !rightOK {
			right = computed
		}
		return left + right, true
	}
	return "", false
}

var (
	// mentionPattern matches up to the end of a clause, a quotation or a shell command.
	mentionPattern = regexp.MustCompile("(?:^|[^\\w/.-])([\"`]?)conclave ([^\n\"`|;()<>&]*?)(?:[.,:](?:\\s|$)|   | -- |[\n\"`|;()<>&]|$)")
	formatVerb     = regexp.MustCompile(`%(\[\d\])?[a-z]`)
	// joiningWord ends a command inside a sentence.
	joiningWord = regexp.MustCompile(`^(and|or|to|on|with|without|for|if|is|in|as|at|from|does|has|takes|accepts|requires|serves|LOGIN)$`)
)

// commandsInProse returns the commands that a text mentions. Without quotes, a mention must begin with a command or a flag.
func commandsInProse(app *cli.App, text string) (commands [][]string) {
	for _, match := range mentionPattern.FindAllStringSubmatch(text, -1) {
		args := strings.Fields(formatVerb.ReplaceAllString(match[2], computed))
		if end := slices.IndexFunc(args, joiningWord.MatchString); end >= 0 {
			args = args[:end]
		}
		if len(args) == 0 || strings.Contains(args[0], computed) {
			continue
		}

		for i, arg := range args {
			if strings.HasPrefix(arg, "--") {
				args[i] = strings.TrimSuffix(arg, computed) // it stands for further flags
			}
		}
		if len(args) == 1 && strings.HasPrefix(args[0], "--") && args[0] != "--help" && args[0] != "--version" {
			args[0] += "=" + computed // a sentence may name a flag without its value
		}

		quoted := match[1] != ""
		if quoted || app.Command(args[0]) != nil || strings.HasPrefix(args[0], "--") {
			commands = append(commands, args)
		}
	}
	return commands
}
