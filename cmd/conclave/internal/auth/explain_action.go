package auth

import (
	"slices"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/auth"
)

// An action is a command line, as far as it matters for access.
type action struct {
	command string // such as "get" or "member add"
	args    []string
	flags   []string // those of actionFlags that are set
}

// actionFlags change what a command on keys requires.
var actionFlags = []string{"prefix", "from-key", "prev-kv", "listen"}

func (a action) has(flag string) bool { return slices.Contains(a.flags, flag) }

// The commands on keys, by the access that they require.
var (
	readCommands      = []string{"get", "watch", "tree", "history", "export"}
	writeCommands     = []string{"put", "del"}
	readWriteCommands = []string{"edit", "revert", "import", "lock", "elect", "register"}
)

func (a action) onKeys() bool {
	return slices.Contains(slices.Concat(readCommands, writeCommands, readWriteCommands), a.command)
}

// requiredAccess returns the access that a command on keys requires. It must have an argument.
func (a action) requiredAccess() []keyAccess {
	key, end := a.keys()
	read := keyAccess{key: key, end: end}
	write := keyAccess{key: key, end: end, write: true}
	switch {
	case slices.Contains(readCommands, a.command), a.command == "elect" && a.has("listen"):
		return []keyAccess{read}
	case slices.Contains(writeCommands, a.command) && !a.has("prev-kv"):
		return []keyAccess{write}
	}
	return []keyAccess{read, write}
}

// keys returns the range that a command on keys uses.
func (a action) keys() (key, end string) {
	key = a.args[0]
	prefix := a.has("prefix")
	switch a.command {
	case "tree":
		prefix = true
	case "lock", "elect":
		key += "/"
		prefix = true
	case "import", "export":
		prefix = true
		if key != "" {
			key = strings.TrimSuffix(key, "/") + "/"
		}
	case "get", "watch", "put", "del":
		if len(a.args) > 1 {
			end = a.args[1]
		}
	}

	if prefix {
		end = clientv3.GetPrefixRangeEnd(key)
	} else if a.has("from-key") {
		end = openEnd
	}
	if key == "" {
		key = "\x00"
	}
	return key, end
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
	"cert ca import", "snapshot", "recover", "reset", "gateway", "grpc-proxy", "discovery", "dns", "check probe", "check rollout", "audit verify",
	"cluster-secret new", "host-key", "context", "console", "completion", "dev", "version",
}

// needsRoot reports whether a command is for administrators only, as is any that the tables above do not list.
func (a action) needsRoot() bool {
	group, _, _ := strings.Cut(a.command, " ")
	open := slices.Contains(unrestrictedCommands, a.command) || slices.Contains(unrestrictedCommands, group)
	grantable := a.onKeys() || commandRights[a.command] != "" || conditions[a.command] != ""
	return !open && !grantable
}
