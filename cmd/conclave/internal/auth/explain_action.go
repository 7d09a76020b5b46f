package auth

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/keys"
	"github.com/conclave-kv/conclave/internal/client/keepalive"
	"github.com/conclave-kv/conclave/internal/client/revert"
)

// An action is a command line, as far as it matters for access.
type action struct {
	command string // such as "get" or "member add"
	args    []string
	flags   []string // those of actionFlags that are set
}

// actionFlags change what a command on keys requires.
var actionFlags = []string{"prefix", "from-key", "prev-kv", "in-parts", "listen"}

func (a action) has(flag string) bool { return slices.Contains(a.flags, flag) }

// A selector returns the keys that a command line selects.
type selector = func(keys.Selection) (revert.Keys, error)

// keyCommands has the access that each command on keys requires, and how it reads its arguments.
var keyCommands = map[string]struct {
	access authpb.Permission_Type
	keys   selector
}{
	"get":      {authpb.READ, keys.Selection.Range},
	"watch":    {authpb.READ, orFromKey(keys.Selection.Watch)},
	"history":  {authpb.READ, orFromKey(keys.Selection.KeyOrPrefix)},
	"tree":     {authpb.READ, withPrefix(keys.Selection.Tree)},
	"export":   {authpb.READ, withPrefix(keys.Selection.Transfer)},
	"put":      {authpb.WRITE, orRange(keys.Selection.Put)},
	"del":      {authpb.WRITE, keys.Selection.Range},
	"edit":     {authpb.READWRITE, orRange(keys.Selection.Edit)},
	"revert":   {authpb.READWRITE, orFromKey(keys.Selection.KeyOrPrefix)},
	"import":   {authpb.READWRITE, withPrefix(keys.Selection.Transfer)},
	"lock":     {authpb.READWRITE, withPrefix(queuePrefix)},
	"elect":    {authpb.READWRITE, withPrefix(queuePrefix)},
	"register": {authpb.READWRITE, orRange(firstKey)},
}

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

func (a action) onKeys() bool { return keyCommands[a.command].keys != nil }

// requiredAccess returns the access that a command on keys requires, or why its arguments are invalid.
func (a action) requiredAccess() ([]keyAccess, error) {
	command := keyCommands[a.command]
	selected, err := command.keys(keys.Selection{Command: a.command, Args: a.args, Prefix: a.has("prefix"), FromKey: a.has("from-key")})
	if err != nil {
		return nil, err
	}
	if selected.Key == "" {
		return nil, errors.New("the key must not be empty")
	}

	read := keyAccess{key: selected.Key, end: selected.End}
	write := keyAccess{key: selected.Key, end: selected.End, write: true}
	alsoReads := a.has("prev-kv") || (a.command == "del" && a.has("in-parts"))
	switch {
	case command.access == authpb.READ, a.command == "elect" && a.has("listen"):
		return []keyAccess{read}, nil
	case command.access == authpb.WRITE && !alsoReads:
		return []keyAccess{write}, nil
	}
	return []keyAccess{read, write}, nil
}

// commandRights has the right that each of these commands requires.
var commandRights = map[string]string{
	auth.Backup: auth.Backup, "snapshot save": auth.Backup, "snapshot take": auth.Backup,
	auth.Renew: auth.Renew, "cert renew": auth.Renew,
}

// conditions describe the commands for which the arguments do not determine the required access.
var conditions = map[string]string{
	"txn":              "permission for each key in its comparisons and in both branches",
	"lease revoke":     "write permission on all keys of the lease",
	"lease keep-alive": "write permission on all keys of the lease",
	"lease timetolive": "read permission on all keys of the lease, if --keys is set",
	"lease list":       "read permission on all keys that have a lease",
	"make-mirror":      "read permission on the prefix in the source, and read and write permission in the destination",
	"check perf":       "read and write permission on its --prefix",
	"check datascale":  "read and write permission on its --prefix",
	"cert issue":       "a right to issue the certificate",
	"user get":         "the root role, except for the caller's own user",
	"role get":         "the root role, except for the caller's own roles",
	"auth explain":     "the root role, except for the caller's own user",
}

// unrestrictedCommands are the commands and groups that any user may run. Some do not connect to a cluster.
var unrestrictedCommands = []string{
	"lease grant", "member list", "endpoint health", "endpoint status", "alarm list", "upgrade status", "auth status",
	"status", "doctor", "debug raft", "cert verify", "cert crl", "cert show", "cert request", "cert ca init",
	"cert ca import", "snapshot", "recover", "reset", "restore", "gateway", "grpc-proxy", "discovery", "dns", "check probe", "check rollout", "audit verify",
	"cluster-secret new", "host-key", "context", "console", "completion", "dev", "version",
}

// needsRoot reports whether a command is for administrators only, as is any that the tables above do not list.
func (a action) needsRoot() bool {
	group, _, _ := strings.Cut(a.command, " ")
	open := slices.Contains(unrestrictedCommands, a.command) || slices.Contains(unrestrictedCommands, group)
	grantable := a.onKeys() || commandRights[a.command] != "" || conditions[a.command] != ""
	return !open && !grantable
}
