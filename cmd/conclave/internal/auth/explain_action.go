package auth

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/conclave-kv/conclave/client/keepalive"
	"github.com/conclave-kv/conclave/client/revert"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/keys"
)

// An action is a command line, as far as it matters for access.
type action struct {
	command string // such as "get" or "member add"
	needs   requirement
	args    []string
	flags   []string // those of actionFlags that are set
}

// newAction returns the action of the command with this path.
func newAction(path, args []string) action {
	return action{command: strings.Join(path, " "), needs: requirementOf(path), args: args}
}

// actionFlags change what a command on keys requires.
var actionFlags = []string{"prefix", "from-key", "prev-kv", "in-parts", "listen"}

func (a action) has(flag string) bool { return slices.Contains(a.flags, flag) }

// A selector returns the keys that a command line selects.
type selector = func(keys.Selection) (revert.Keys, error)

// orFromKey lets --from-key, which the command lacks, ask about every key from the given one.
func orFromKey(read selector) selector {
	return func(s keys.Selection) (revert.Keys, error) {
		if s.FromKey {
			return s.Range()
		}
		return read(s)
	}
}

// orRange does the same for --prefix too. For example, put --prefix /a/ asks about a put of any key in /a/.
func orRange(read selector) selector {
	return func(s keys.Selection) (revert.Keys, error) {
		if s.Prefix || s.FromKey {
			return s.Range()
		}
		return read(s)
	}
}

func withPrefix(read func(keys.Selection) (string, error)) selector {
	return func(s keys.Selection) (revert.Keys, error) {
		prefix, err := read(s)
		return revert.Prefix(prefix), err
	}
}

// firstKey is for the commands whose further arguments are a value, or a command to run.
func firstKey(s keys.Selection) (revert.Keys, error) {
	if len(s.Args) == 0 {
		return revert.Keys{}, fmt.Errorf("%s requires an argument", s.Command)
	}
	return revert.Keys{Key: s.Args[0]}, nil
}

func queuePrefix(s keys.Selection) (string, error) {
	name, err := firstKey(s)
	return keepalive.QueuePrefix(name.Key), err
}

func (a action) onKeys() bool { return a.needs.keys != nil }

// requiredAccess returns the access that a command on keys requires, or why its arguments are invalid.
func (a action) requiredAccess() ([]keyAccess, error) {
	selected, err := a.needs.keys(keys.Selection{Command: a.command, Args: a.args, Prefix: a.has("prefix"), FromKey: a.has("from-key")})
	if err != nil {
		return nil, err
	}
	if selected.Key == "" {
		return nil, errors.New("the key must not be empty")
	}

	read := keyAccess{key: selected.Key, end: selected.End}
	write := keyAccess{key: selected.Key, end: selected.End, write: true}
	alsoReads := a.has("prev-kv") || a.has(a.needs.alsoReadsWith)
	switch {
	case a.needs.access == authpb.READ, a.has(a.needs.onlyReadsWith):
		return []keyAccess{read}, nil
	case a.needs.access == authpb.WRITE && !alsoReads:
		return []keyAccess{write}, nil
	}
	return []keyAccess{read, write}, nil
}
