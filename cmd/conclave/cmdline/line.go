package cmdline

import (
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/typed"
	"github.com/conclave-kv/conclave/cmd/conclave/settings"
	"github.com/conclave-kv/conclave/internal/base/textfile"
)

// Line is a parsed command line. Flags may appear anywhere, as in etcdctl. urfave/cli alone
// stops looking for flags at the first other word, and would read `get foo --prefix` as the
// range [foo, --prefix).
type Line struct {
	App          *cli.App
	Words        []*cli.Command   // the command, from the root's child down
	Flags        []settings.Given // in the order given
	Rest         []string         // positional arguments
	leadingFlags int              // number of Flags before the first command word
	// legacyCommand is the word of etcd's earlier tools that stood for the command.
	legacyCommand string
	// Awaits is the flag at the end of the line that still needs a value.
	Awaits string
	// Help is set by -h, --help or the word help, and by a topic.
	Help  bool
	Topic string // topic of the requested help; empty: the command, if there is one
}

// The topics of help. The last is also a command word of its own, as in etcdctl and kubectl.
const (
	TopicCommands = "commands"
	TopicFlags    = "flags"
	TopicOptions  = "options"
)

// Arrange sorts args into command words, flags and positional arguments. "--" ends the flags.
// An unknown command word or flag is an error that names the nearest one.
func Arrange(app *cli.App, args []string) (Line, error) {
	line, err := Begin(app, args)
	if err != nil {
		return line, err
	}
	if line.legacyCommand == "ls" && len(line.Rest) == 0 {
		line.Rest = []string{""}
	}
	if len(line.Words) == 0 && len(line.Rest) > 0 {
		return line, exit.Failf(exit.Failed, "%q is not a valid flag: arguments after -- require a command", line.Rest[0])
	}
	if err := line.resolveOutput(); err != nil {
		return line, err
	}
	if err := line.checkOwners(); err != nil {
		return line, err
	}
	return line, line.checkValues()
}

// Begin is Arrange for an unfinished line. Missing parts are no error. If the line ends with a
// flag that needs a value, Awaits names it.
func Begin(app *cli.App, args []string) (Line, error) {
	line := Line{App: app}
	for i := 0; i < len(args); i++ {
		arg := args[i]
		if err := line.checkPasted(arg); err != nil {
			return line, err
		}

		switch {
		case arg == "--":
			if line.isWatch() {
				line.Rest = append(line.Rest, arg) // it ends the keys, too
			}
			line.Rest = append(line.Rest, args[i+1:]...)
			i = len(args)
		case len(arg) > 1 && arg[0] == '-':
			n, err := line.parseFlag(args[i:])
			if err != nil {
				return line, err
			}
			i += n - 1
		case line.Leaf():
			line.Rest = append(line.Rest, arg)
		default:
			// Replace a legacy command with its current equivalent, and parse from there.
			if expansion := typed.SameWords[arg]; expansion != nil && len(line.Words) == 0 && app.Command(expansion[0]) != nil {
				args = slices.Concat(expansion, args[i+1:])
				i = -1
				line.legacyCommand = arg
				continue
			}
			if err := line.parseCommandWord(arg); err != nil {
				return line, err
			}
		}
	}

	return line, nil
}

// isWatch reports whether the following arguments are those of watch, also if auth explain is asked about it.
func (l *Line) isWatch() bool {
	explained := l.path() == l.App.Name+" auth explain" && len(l.Rest) > 0 && l.Rest[0] == WatchWord
	return explained || (l.Leaf() && l.last() == WatchWord)
}

// checkOwners refuses flags that were known when they were read, but do not belong to the final command.
func (l *Line) checkOwners() error {
	for _, f := range l.Flags {
		switch {
		case len(l.Words) > 0 && l.owner(f.Name) < 0:
			return l.unknownFlag("--"+f.Name, f.Name)
		case f.Bare && len(l.Words) > 0 && !l.Help && !Describe(l.ownFlag(f.Name)).Boolean:
			// The flag was read before the command was known. In other commands it needs no
			// value.
			return exit.Failf(exit.Failed, "flag needs an argument: --%s: specify it after %q", f.Name, l.path())
		case l.mayBeServer() && !settings.Known(f.Name) && !l.Help:
			return exit.Failf(exit.Usage, "flag provided but not defined: -%s: this is a client flag, but no command was specified; see conclave help", f.Name)
		}
	}
	return nil
}

// checkValues rejects the values that urfave/cli could not parse either, because its errors neither name the flag
// as it was written nor say what is expected. It converts the others to the form that urfave/cli parses.
func (l *Line) checkValues() error {
	if len(l.Words) == 0 || l.Help {
		return nil
	}
	for i, f := range l.Flags {
		value, err := canonical(l.App, l.ownFlag(f.Name), f.Value)
		if err != nil {
			return exit.Failf(exit.Failed, "invalid value %q for --%s: %w", f.Value, f.Name, err)
		}
		l.Flags[i].Value = value
	}
	return nil
}

// ownFlag is the flag of the word that has it.
func (l *Line) ownFlag(name string) cli.Flag {
	if i := l.owner(name); i > 0 {
		return flagOf(l.Words[i-1].Flags, name)
	}
	return flagOf(l.App.Flags, name)
}

// owner returns which word has the flag: 0 is the program itself, 1 the first
// word; -1 is none.
func (l *Line) owner(name string) int {
	for i, w := range slices.Backward(l.Words) {
		if flagOf(w.Flags, name) != nil {
			return i + 1
		}
	}
	if flagOf(l.App.Flags, name) != nil {
		return 0
	}
	return -1
}

// Leaf reports whether the words name a command that can run.
func (l *Line) Leaf() bool {
	return len(l.Words) > 0 && len(l.Words[len(l.Words)-1].Subcommands) == 0
}

// Children returns the commands that may come next.
func (l *Line) Children() []*cli.Command {
	if len(l.Words) == 0 {
		return l.App.Commands
	}
	return l.Words[len(l.Words)-1].Subcommands
}

// path returns the command in words, with the program's name.
func (l *Line) path() string {
	names := []string{l.App.Name}
	for _, w := range l.Words {
		names = append(names, w.Name)
	}
	return strings.Join(names, " ")
}

// last is the name of the last word, if there is one.
func (l *Line) last() string {
	if len(l.Words) == 0 {
		return ""
	}
	return l.Words[len(l.Words)-1].Name
}

func (l *Line) parseCommandWord(word string) error {
	topics := []string{TopicCommands, TopicFlags, TopicOptions}
	isTopic := word == TopicOptions || (l.Help && slices.Contains(topics, word))
	switch {
	case word == "help":
		l.Help = true
		return nil
	case len(l.Words) == 0 && isTopic:
		l.Help = true
		l.Topic = word
		return nil
	}

	var names []string
	var byPrefix []*cli.Command
	for _, c := range l.Children() {
		if c.HasName(word) {
			l.add(c)
			return nil
		}
		if c.Hidden {
			continue
		}
		if strings.HasPrefix(c.Name, word) && c.Name != completion {
			byPrefix = append(byPrefix, c)
		}
		names = append(names, c.Name)
	}

	// Accept an unambiguous prefix of a command.
	if len(byPrefix) == 1 && word != "" {
		l.add(byPrefix[0])
		return nil
	}
	return l.unknownCommand(word, names)
}

func (l *Line) add(word *cli.Command) {
	if len(l.Words) == 0 {
		l.leadingFlags = len(l.Flags)
	}
	l.Words = append(l.Words, word)
}

func (l *Line) unknownCommand(word string, names []string) error {
	if len(l.Words) == 0 {
		if n := len(l.Flags); n > 0 && l.Flags[n-1].Bare && settings.Known(l.Flags[n-1].Name) && isBool(word) {
			name := l.Flags[n-1].Name
			return exit.Failf(exit.Failed, "%q is not a valid flag: use --%s=%s", word, name, word)
		}
		if l.App.Name == Etcd {
			return exit.Failf(exit.Failed, "%q is not a valid flag: etcd is the server; use conclave or etcdctl for client commands", word)
		}
		if instead := typed.UtlWords[word]; instead != "" && l.App.Name == Etcdutl {
			return exit.Failf(exit.Failed, "%s %s is not supported by conclave: %s", l.path(), word, instead)
		}
		if replacement, ok := typed.OldWords[word]; ok && replacement != "" {
			return exit.Failf(exit.Failed, "unknown command %q for %q; use %q instead", word, l.path(), "conclave "+replacement)
		} else if ok {
			return exit.Failf(exit.Failed, "unknown command %q for %q; to start the server, run without a command: conclave [flags]", word, l.path())
		}
	}

	hint := typed.DidYouMean(word, "", names)
	if instead := typed.KubectlWords[l.path()+" "+word]; instead != "" {
		hint = "; did you mean " + instead + "?"
	}
	if hint == "" {
		hint = "; available commands: " + strings.Join(names, ", ")
	}
	return exit.Failf(exit.Failed, "unknown command %q for %q%s", word, l.path(), hint)
}

func isBool(s string) bool {
	return slices.Contains([]string{"true", "false", "yes", "no", "on", "off", "1", "0"}, strings.ToLower(s))
}

// Argv returns the line in the order urfave/cli wants: each flag right after the word that owns
// it, then "--" and the positional arguments. If both the program and the command have a flag,
// it is the program's when it stands before the first word: `--user root auth explain --user
// alice` has two users.
func (l *Line) Argv() []string {
	out := []string{l.App.Name}
	for i := range len(l.Words) + 1 {
		if i > 0 {
			out = append(out, l.Words[i-1].Name)
		}
		for n, f := range l.Flags {
			if l.ownerAt(n) == i {
				out = append(out, "--"+f.Name+"="+f.Value)
			}
		}
	}
	return append(append(out, "--"), l.Rest...)
}

// ownerAt is owner for Flags[n], which also depends on the flag's place.
func (l *Line) ownerAt(n int) int {
	name := l.Flags[n].Name
	if n < l.leadingFlags && flagOf(l.App.Flags, name) != nil {
		return 0
	}
	return l.owner(name)
}

// HasDifferentValues reports whether a flag of the command is repeated with another value. A global flag of
// the same name does not count.
func (l *Line) HasDifferentValues(name string) bool {
	values := map[string]bool{}
	for n, f := range l.Flags {
		if f.Name == name && l.ownerAt(n) > 0 {
			values[f.Value] = true
		}
	}
	return len(values) > 1
}

// checkPasted refuses flags with characters that only look like hyphens, which would otherwise
// be read as words, such as a key. It also refuses words in impossible places.
func (l *Line) checkPasted(arg string) error {
	spelled, _, _ := strings.Cut(arg, "=")
	at := strings.IndexFunc(spelled, textfile.IsTypographic)
	if at < 0 {
		return nil
	}
	odd, _ := textfile.RuneAt(spelled, at)
	plain := strings.Trim(textfile.Plain(spelled), `"' `)
	name := strings.TrimLeft(plain, "-")
	if _, known := l.find(name); known && strings.HasPrefix(plain, "-") {
		return exit.Failf(l.usageCode(), "%q contains %s; the flag is --%s", spelled, textfile.Advice(odd), name)
	}
	if len(l.Words) == 0 {
		return exit.Failf(l.usageCode(), "%q contains %s", spelled, textfile.Advice(odd))
	}
	return nil
}

// completion cannot be abbreviated, so that "comp" remains an unambiguous prefix of "compaction".
const completion = "completion"

// WatchWord is the only command in which "--" ends the arguments as well as the flags. A
// command always follows it.
const WatchWord = "watch"
