package main

import (
	"strings"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

// singleFlags lists the flags that name the credentials or access that a command changes or audits, or the input
// from which it deletes. If one of their values were dropped, the command would report success for half of the job.
// For other flags the last value wins, as in etcdctl, because wrappers rely on that to set defaults.
var singleFlags = map[string][]string{
	"apply":             {"file", "prune-tracked"},
	"audit search":      {"by", "about"},
	"cert ca import":    {"dir"},
	"cert ca init":      {"cn"},
	"cert ca rotate":    {"ca-dir", "data-dir"},
	"cert issue":        {"profile", "cn", "hosts", "csr", "member-id"},
	"cert renew":        {"key-file"},
	"cert request":      {"join-token-file"},
	"cert revoke":       {"user", "member", "issued-by"},
	"import":            {"document"},
	"join-token create": {"user", "member", "peer-urls"},
	"limits remove":     {"user", "role", "prefix"},
	"limits set":        {"user", "role", "prefix"},
	"login-rule set":    {"user", "issuer", "audience", "key-url", "ca-file"},
	"revert":            {"to", "to-rev", "to-snapshot", "backup-from", "kube-namespace"},
	"snapshot restore":  {"revocations-from", "crl-file"},
	"user add":          {"cert-out", "join-token"},
}

// checkRepeated refuses different values for one of singleFlags. It omits them, since one may contain a password.
func checkRepeated(line cmdline.Line) error {
	var words []string
	for _, word := range line.Words {
		words = append(words, word.Name)
	}
	command := strings.Join(words, " ")

	for _, name := range singleFlags[command] {
		if line.HasDifferentValues(name) {
			refusal := problem.New("repeated-flag", "--%s is repeated with different values, but %s accepts only one", name, command)
			return exit.With(exit.BadArgs, refusal.With(repeatedRemedy(command, name)))
		}
	}
	return nil
}

// repeatedRemedy never suggests a run for each value: a later run can undo an earlier one, and a value can be a login.
func repeatedRemedy(command, flag string) problem.Remedy {
	switch flag {
	case "user":
		return problem.Do("name one user at a time. A login goes before the command, as in: conclave --user LOGIN %s --user NAME", command)
	case "hosts", "peer-urls":
		return problem.Do("specify --%s once, and separate the values with commas", flag)
	case "file", "ca-file", "crl-file":
		return problem.Do("merge the files into one")
	default:
		return problem.Do("specify --%s once", flag)
	}
}
