package keys

import (
	"errors"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/client/revert"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
)

// A Selection is the part of a command line that selects keys. A command and auth explain both read it with the
// same method, so that they agree on the keys.
type Selection struct {
	Command         string
	Args            []string
	Prefix, FromKey bool
}

func selectionOf(c *cli.Context) Selection {
	return Selection{Command: c.Command.Name, Args: c.Args().Slice(), Prefix: c.Bool("prefix"), FromKey: c.Bool("from-key")}
}

// openEnd is the end of a range that has no upper bound.
const openEnd = "\x00"

var (
	errPrefixAndFromKey = errors.New("`--prefix` and `--from-key` cannot be set at the same time, choose one")
	errRangeEndTwice    = errors.New("too many arguments, only accept one argument when `--prefix` or `--from-key` is set")
	errPutArgs          = errors.New("put command needs 1 argument and input from stdin or 2 arguments")
)

// Range reads the arguments of get and del: a key, and an optional range end.
func (s Selection) Range() (revert.Keys, error) {
	switch {
	case len(s.Args) == 0, len(s.Args) > 2:
		return revert.Keys{}, fmt.Errorf("%s command needs one argument as key and an optional argument as range_end", s.Command)
	case s.Prefix && s.FromKey:
		return revert.Keys{}, errPrefixAndFromKey
	case len(s.Args) == 2 && (s.Prefix || s.FromKey):
		return revert.Keys{}, errRangeEndTwice
	case len(s.Args) == 2:
		return revert.Keys{Key: s.Args[0], End: s.Args[1]}, nil
	case s.Prefix:
		return revert.Prefix(s.Args[0]), nil
	case s.FromKey:
		return revert.Keys{Key: max(s.Args[0], "\x00"), End: openEnd}, nil
	}
	return revert.Keys{Key: s.Args[0]}, nil
}

// Put reads the arguments of put: a key, and an optional value.
func (s Selection) Put() (revert.Keys, error) {
	if len(s.Args) == 0 || len(s.Args) > 2 {
		return revert.Keys{}, errPutArgs
	}
	return revert.Keys{Key: s.Args[0]}, nil
}

// Edit reads the argument of edit.
func (s Selection) Edit() (revert.Keys, error) {
	if len(s.Args) != 1 || s.Args[0] == "" {
		return revert.Keys{}, exit.Failf(exit.BadArgs, "edit takes one key")
	}
	return revert.Keys{Key: s.Args[0]}, nil
}

// KeyOrPrefix reads the argument of history and revert.
func (s Selection) KeyOrPrefix() (revert.Keys, error) {
	if len(s.Args) != 1 || (s.Args[0] == "" && !s.Prefix) {
		return revert.Keys{}, exit.Failf(exit.BadArgs, "%s takes one key, or --prefix and one prefix", s.Command)
	}
	return s.Range()
}

// Tree reads the argument of tree: an optional prefix.
func (s Selection) Tree() (prefix string, err error) {
	if len(s.Args) > 1 {
		return "", exit.Failf(exit.BadArgs, "tree takes at most one prefix")
	}
	return strings.Join(s.Args, ""), nil
}

// Transfer reads the arguments of import and export: a prefix, and a location that it does not check. It ends the
// prefix with a slash, so that /app does not include /apple.
func (s Selection) Transfer() (prefix string, err error) {
	switch {
	case len(s.Args) == 0, len(s.Args) > 2:
		return "", transferUsage(s.Command)
	case s.Args[0] == "":
		return "", nil
	}
	return strings.TrimSuffix(s.Args[0], "/") + "/", nil
}

// Watch reads the arguments of watch, whose keys may also be in the environment.
func (s Selection) Watch() (revert.Keys, error) {
	env, err := readWatchEnv()
	if err != nil {
		return revert.Keys{}, err
	}
	keys, _, err := s.watch(env)
	return keys, err
}
