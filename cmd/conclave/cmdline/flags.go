package cmdline

import (
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/typed"
	"github.com/conclave-kv/conclave/cmd/conclave/settings"
)

// KnownFlag describes a flag to Arrange.
type KnownFlag struct {
	name    string // long name
	Boolean bool   // needs no value
}

// parseFlag reads the flag at args[0] and returns how many arguments it took.
// Both -name and --name are accepted, and -w json, -w=json and -wjson for
// one-letter names.
func (l *Line) parseFlag(args []string) (int, error) {
	spelled, value, hasValue := strings.Cut(args[0], "=")
	name := strings.TrimPrefix(strings.TrimPrefix(spelled, "-"), "-")
	if name == "h" || name == "help" {
		l.Help = true
		return 1, nil
	}

	flag, ok := l.find(name)
	if !ok && !strings.HasPrefix(spelled, "--") && l.parseShortFlag(args[0]) {
		return 1, nil
	}

	switch {
	case !ok && l.last() == doctorCommand:
		l.Rest = append(l.Rest, args[0])
		return 1, nil
	case !ok:
		return 0, l.unknownFlag(spelled, name)
	case hasValue:
		l.Flags = append(l.Flags, settings.Given{Name: flag.name, Value: value})
		return 1, nil
	case flag.Boolean:
		l.Flags = append(l.Flags, settings.Given{Name: flag.name, Value: "true", Bare: true})
		return 1, nil
	case len(args) < 2:
		l.Awaits = flag.name
		if l.meansWriteOut(flag.name) {
			l.Awaits = writeOutFlag
		}
		return 0, exit.Failf(l.usageCode(), "flag needs an argument: %s", spelled)
	}

	l.Flags = append(l.Flags, settings.Given{Name: flag.name, Value: args[1]})
	return 2, nil
}

// parseShortFlag reads -wjson: a one-letter flag with its value attached. It reports
// whether arg is that.
func (l *Line) parseShortFlag(arg string) bool {
	flag, ok := l.find(arg[1:2])
	if !ok || flag.Boolean || (l.mayBeServer() && settings.Known(flag.name)) {
		return false
	}
	l.Flags = append(l.Flags, settings.Given{Name: flag.name, Value: strings.TrimPrefix(arg[2:], "=")})
	return true
}

// usageCode is the exit code for a wrong flag: etcd's before a command word is
// seen, etcdctl's afterwards.
func (l *Line) usageCode() int {
	if l.mayBeServer() {
		return exit.Usage
	}
	return exit.Failed
}

// find looks a flag up in everything the line can still become: the words so
// far, what may follow them, the global flags and, while there is no word, the
// server's flags.
func (l *Line) find(name string) (KnownFlag, bool) {
	if f := flagOf(l.Candidates(), name); f != nil {
		return Describe(f), true
	}
	if (name == "o" || name == outputFlag) && l.App.Name == Conclave {
		return KnownFlag{name: outputFlag}, true
	}
	if l.mayBeServer() {
		if f, ok := settings.Named(name); ok {
			return KnownFlag{name: f.Name, Boolean: f.Boolean}, true
		}
	}
	return KnownFlag{}, false
}

// Candidates lists the flags find looks at, without the server's.
func (l *Line) Candidates() []cli.Flag {
	var out []cli.Flag
	for _, w := range slices.Backward(l.Words) {
		out = append(out, w.Flags...)
	}
	out = append(out, l.App.Flags...)

	var collect func([]*cli.Command)
	collect = func(cmds []*cli.Command) {
		for _, c := range cmds {
			out = append(out, c.Flags...)
			collect(c.Subcommands)
		}
	}
	collect(l.Children())
	return out
}

// execCommands maps the commands that run a child process to the arguments that precede it.
var execCommands = map[string]string{"lock": "NAME", "register": "KEY VALUE", WatchWord: "KEY"}

func (l *Line) unknownFlag(spelled, name string) error {
	var names []string
	for _, f := range l.Candidates() {
		if visible, ok := f.(cli.VisibleFlag); !ok || visible.IsVisible() {
			names = append(names, f.Names()[0])
		}
	}

	if !l.mayBeServer() {
		if argsUsage := execCommands[l.last()]; argsUsage != "" && len(l.Rest) > 1 {
			return exit.Failf(exit.Failed, "unknown flag: %s for %q; put the command to run after --, as in %s %s -- ls -l", spelled, l.path(), l.path(), argsUsage)
		}
		if settings.Known(name) {
			return exit.Failf(exit.Failed, "unknown flag: %s for %q (this is a server flag; run conclave without a command to start the server)", spelled, l.path())
		}
		return exit.Failf(exit.Failed, "unknown flag: %s for %q%s", spelled, l.path(), typed.DidYouMean(name, "--", names))
	}

	names = append(names, settings.Names()...)
	hint := typed.DidYouMean(name, "--", names)
	if hint == "" {
		hint = "; see " + l.App.Name + " help " + TopicFlags
	}
	return exit.Failf(exit.Usage, "flag provided but not defined: -%s%s", name, hint)
}

// doctorCommand is the command that gets unknown flags as arguments, so that it can list them with its other findings.
const doctorCommand = "doctor"

// UnknownFlags returns an error for each flag among the arguments of the doctor.
func UnknownFlags(c *cli.Context) (errs []error) {
	l := Line{App: c.App, Words: []*cli.Command{c.Command}}
	for _, arg := range c.Args().Slice() {
		if len(arg) > 1 && arg[0] == '-' {
			spelled, _, _ := strings.Cut(arg, "=")
			errs = append(errs, l.unknownFlag(spelled, strings.TrimLeft(spelled, "-")))
		}
	}
	return errs
}

// Describe returns the name and kind of a urfave/cli flag.
func Describe(f cli.Flag) KnownFlag {
	docFlag, ok := f.(cli.DocGenerationFlag)
	return KnownFlag{name: f.Names()[0], Boolean: ok && !docFlag.TakesValue()}
}

// flagOf returns the flag of that name, or nil.
func flagOf(flags []cli.Flag, name string) cli.Flag {
	i := slices.IndexFunc(flags, func(f cli.Flag) bool { return slices.Contains(f.Names(), name) })
	if i < 0 {
		return nil
	}
	return flags[i]
}
