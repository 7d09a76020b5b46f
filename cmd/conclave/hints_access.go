package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
)

var timedOut = regexp.MustCompile(`context deadline exceeded|etcdserver: (request timed out|no leader)`)

// commandHint returns the hint for a command that was denied, could not connect or timed out, or "".
func commandHint(line cmdline.Line, err error) string {
	if len(line.Words) == 0 || line.App.Name != cmdline.Conclave {
		return ""
	}
	switch text := err.Error(); {
	case strings.Contains(text, "etcdserver: permission denied"):
		who := session.Caller(line.App)
		if args := explainArgs(line); args != "" {
			return fmt.Sprintf("%s lacks permission; to see why, run: conclave auth explain %s", who, args)
		}
		return who + " lacks permission; administration requires the root role, and conclave auth explain checks access to keys"
	case strings.Contains(text, "etcdserver: user name is empty") && !slices.Contains(line.Rest, ""):
		return "authentication is enabled: set --user, or --cert with a user's certificate; if you did, the user may have been deleted: check with conclave cert verify FILE. " +
			"While authentication is disabled, a member with --client-cert-optional requires a certificate"
	case strings.Contains(text, "eviction refused: no certificate names member"):
		return "check the ID. Evicting a member that never started requires feature level 5: if it is still listed, run conclave member remove ID; " +
			"then conclave upgrade status shows what the level waits for"
	case strings.Contains(text, "cannot connect to") && session.UnusedContext(line.App) != "":
		return session.UnusedContext(line.App)
	case strings.Contains(text, "mvcc: database space exceeded"):
		return "to see which keys and how much history use the space, run conclave tree --sort-by size; to free it, see docs/space.md. " +
			"If authentication is enabled, both require the root role"
	case strings.Contains(text, "etcdserver: unhealthy cluster"):
		return "the change could cost the quorum, because a voter is down or connected only seconds ago; check conclave status, and then retry"
	case timedOut.MatchString(text) && line.Words[0].Name != "doctor" && !strings.Contains(text, "conclave doctor"):
		return "to find the cause, run conclave doctor"
	}
	return ""
}

// explainArgs returns the arguments with which auth explain checks a command, or "" if it cannot.
func explainArgs(line cmdline.Line) string {
	op, keys := line.Words[0].Name, line.Rest
	switch last := line.Words[len(line.Words)-1].Name; op + " " + last {
	case "snapshot save":
		return "backup"
	case "cert renew":
		return "renew"
	case "put put":
		keys = keys[:min(len(keys), 1)] // the value may be a secret
	case "watch watch":
		if end := slices.Index(keys, "--"); end >= 0 {
			keys = keys[:end]
		}
	case "tree tree":
		return "get --prefix -- " + term.ShellQuote(strings.Join(keys, ""))
	case "get get", "del del":
	default:
		return ""
	}
	if len(keys) == 0 {
		return ""
	}
	args := []string{op}
	for _, f := range line.Flags {
		if slices.Contains([]string{"prefix", "from-key", "prev-kv"}, f.Name) && f.Value == "true" {
			args = append(args, "--"+f.Name)
		}
	}
	if slices.ContainsFunc(keys, func(key string) bool { return strings.HasPrefix(key, "-") }) {
		args = append(args, "--")
	}
	return term.ShellJoin(append(args, keys...))
}
