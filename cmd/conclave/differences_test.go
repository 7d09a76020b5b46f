package main

import (
	"fmt"
	"strings"
)

// A difference is a place where conclave prints or does something else than etcdctl 3.7 on the
// same cluster. The page docs/reference/etcdctl.md is made from the list, and the interop tests
// allow nothing else.
type difference struct{ command, behavior, reason string }

var differences = []difference{
	{"all", "errors include the cause and a remedy", "etcdctl's often have neither; exit codes are the same"},
	{"all", "`--endpoints` can have several lines, and `ETCDCTL_COMMAND_TIMEOUT` is ignored unless it is positive", "etcdctl drops all lines but the first, and its `get` ignores the variable"},
	{"all", "a failed write to standard output is an error", "output to a full disk would be truncated silently"},
	{"all", "unambiguous abbreviations and older spellings of commands are accepted", "tutorials use them"},
	{"all", "on a terminal, lists are tables and control characters are escaped, unless the binary runs as etcdctl", "see [output formats](../output.md)"},
	{"alarm list, lease list, role list, user list", "`-w table` is supported, unless the binary runs as etcdctl", "every list has a table"},
	{"all", "under the name conclave, `-o` means `-w`, durations can have days, `lease grant` takes a duration, and a member's name can replace its ID", "people type them"},
	{"auth enable, auth disable, check perf, check datascale, compaction, completion, defrag, make-mirror, snapshot save, snapshot restore, txn, user get, version, watch",
		"`-w json` prints only JSON, unless the binary runs as etcdctl", "etcdctl prints text, or mixes text with JSON"},
	{"check perf, check datascale", "the figures differ", "they are measurements"},
	{"completion", "the script differs", "it also completes members, users, roles and keys from the cluster"},
	{"del, txn", "deleting all keys with an empty key requires `--range`, unless the binary runs as etcdctl", "it is usually an unset variable"},
	{"help, options, --help", "the text differs", "conclave has more commands"},
	{"lease revoke", "`-w protobuf` is refused with a clear error", "etcdctl prints an internal Go value"},
	{"lease timetolive, lease keep-alive", "the exit code for a lease that does not exist is 2 instead of 0", "scripts can detect it"},
	{"lock, elect", "an unsupported output format leaves no key behind", "other clients would wait until its lease expires"},
	{"make-mirror", "it waits for an unavailable cluster, and continues after a compaction", "etcdctl exits and must be restarted"},
	{"role get", "it also shows the role's rights", "etcd has none"},
	{"snapshot save", "with several endpoints, it uses the first healthy one", "etcdctl accepts only one"},
	{"user, role, auth", "changes have `--dry-run`, and warn on standard error unless the binary runs as etcdctl", "see [previews](../auth.md#preview-a-change)"},
	{"user add", "an empty password is refused; if the binary runs as etcdctl, the user gets a random one", "anybody could log in as that user"},
	{"user delete", "with the built-in CA, it also revokes the user's certificates and join tokens", "see [Remove a user](../auth.md#remove-a-user)"},
	{"user passwd", "an empty password is refused", "it is usually an unset variable"},
	{"version", "it appends lines with conclave's own version", "scripts read the first lines"},
}

// etcdctlPage is the list as a page.
func etcdctlPage() string {
	var b strings.Builder
	b.WriteString("# Differences from etcdctl\n\nEach command prints the same as etcdctl 3.7's, in every format, with the exceptions below. `make interop` compares\n" +
		"them, and `make reference` generates this page.\n\n| Command | Difference | Reason |\n|---|---|---|\n")
	for _, d := range differences {
		command := "`" + strings.ReplaceAll(d.command, ", ", "`, `") + "`"
		if d.command == "all" {
			command = "all"
		}
		fmt.Fprintf(&b, "| %s | %s | %s |\n", command, cell(d.behavior), cell(d.reason))
	}
	return b.String()
}
