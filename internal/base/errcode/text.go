package errcode

import (
	"cmp"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/lazy"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

// The codes of etcd's errors. They are never sent.
const (
	NotCapable       problem.Code = "not-capable"
	IsLearner        problem.Code = "is-learner"
	TooManyLearners  problem.Code = "too-many-learners"
	PermissionDenied problem.Code = "permission-denied"
	NotGranted       problem.Code = "not-granted"
	InvalidToken     problem.Code = "invalid-token"
	NoUser           problem.Code = "no-user"
	AuthDisabled     problem.Code = "auth-disabled"
	WatchCanceled    problem.Code = "watch-canceled"
	NoSpace          problem.Code = "no-space"
	Unhealthy        problem.Code = "unhealthy"
	TooManyRequests  problem.Code = "too-many-requests"
	TooLarge         problem.Code = "too-large"
	UnknownMethod    problem.Code = "unknown-method"
	NoLeader         problem.Code = "no-leader"
)

// ResponseMemory is the code of a response that is too large for a member's memory. It is never sent.
const ResponseMemory problem.Code = "response-memory"

type phrase struct {
	text string
	code problem.Code
}

// reasonPhrases are conclave's errors that can also arrive without a gRPC status, and so without a detail: as the
// reason of a canceled watch, or as the refusal of a login.
var reasonPhrases = []phrase{
	{"issued that have not ended", problem.CertificateQuota},
	{"follows is not whole yet", problem.FollowCopying},
	{"no member has an intact copy", problem.ValueLost},
	{"is damaged on this member", problem.DataDamaged},
}

// etcdPhrases has the errors of etcd, its client, etcdctl and gRPC. They often arrive as part of another text.
var etcdPhrases = []phrase{
	{"etcdserver: not capable", NotCapable},
	{"rpc not supported for learner", IsLearner},
	{"too many learner members", TooManyLearners},
	{"etcdserver: permission denied", PermissionDenied},
	{"etcdserver: permission is not granted to the role", NotGranted},
	{"watch is canceled by the server", WatchCanceled},
	{"lost watcher", WatchCanceled},
	{"observer lost", WatchCanceled},
	{"invalid auth token", InvalidToken},
	{"etcdserver: user name is empty", NoUser},
	{"authentication is not enabled", AuthDisabled},
	{"mvcc: database space exceeded", NoSpace},
	{"etcdserver: unhealthy cluster", Unhealthy},
	{"too many requests", TooManyRequests},
	{"larger than max", TooLarge},
	{"response needs more than half of the member's memory", ResponseMemory}, // conclave's, in etcd's form
	{"unknown method", UnknownMethod},
	{"etcdserver: no leader", NoLeader},
}

// OfText returns the code of an error that exists only as text, such as the reason of a canceled watch, or "".
func OfText(text string) problem.Code {
	return cmp.Or(firstIn(text, reasonPhrases), firstIn(text, etcdPhrases))
}

func firstIn(text string, phrases []phrase) problem.Code {
	for _, p := range phrases {
		if strings.Contains(text, p.text) {
			return p.code
		}
	}
	return ""
}

var timeoutPattern = lazy.Regexp(`context deadline exceeded|etcdserver: (request timed out|no leader)`)

// UnexplainedTimeout reports whether err is a timeout that does not already refer to the doctor.
func UnexplainedTimeout(err error) bool {
	return timeoutPattern().MatchString(err.Error()) && !strings.Contains(err.Error(), "conclave doctor")
}

// CertificateRefusal returns the reason in a refusal of the certificate service, without the prefix that all have.
func CertificateRefusal(err error) (reason string, ok bool) {
	_, reason, ok = strings.Cut(err.Error(), "certificate not issued: ")
	return reason, ok
}

// IsRepairing reports whether the reason in a response of /health, which has etcd's fields, is a repair.
func IsRepairing(reason string) bool { return strings.HasPrefix(reason, "this member is repairing") }

// RequiresLogin reports whether a response of etcd's JSON gateway shows that authentication is enabled.
func RequiresLogin(body string) bool {
	return strings.Contains(body, "user name is empty") || strings.HasPrefix(body, "CommonName of client")
}

// IsPeerTimeout reports whether the error in a member's overview says that a peer did not respond in time.
func IsPeerTimeout(text string) bool {
	return strings.HasPrefix(text, "no response within ")
}

// These patterns find commands in the prose of errors that are not a problem.Problem.
var (
	commandMention = lazy.Regexp(`\bconclave(?: [a-z][a-z-]*){1,3}"?`)
	// noFlagsCommand matches the commands that do not connect, that messages send to another host, or that are only named.
	noFlagsCommand = lazy.Regexp(`^conclave (context|dev|recover|reset|version|completion|dns|discovery|host-key|cluster-secret new|` +
		`snapshot (restore|list|get|status|keygen)|cert (show|request|issue|ca init|ca import)|doctor (on|with)|follow")`)
	// commandLine matches an indented line, or a command up to the end of its clause.
	commandLine = lazy.Regexp(`(?m)^\s+conclave .*|\bconclave .*?(?:[;,.:)"] | (?:and|or|to|on|with|for|if|is|shows) |$)`)
)

// InsertFlags adds flags to the commands in prose that connect to the user's cluster. isCommand reports whether
// the words after "conclave" begin with a command.
func InsertFlags(prose, flags string, isCommand func(words []string) bool) string {
	return commandMention().ReplaceAllStringFunc(prose, func(text string) string {
		program, rest, _ := strings.Cut(text, " ")
		words := strings.Fields(strings.TrimSuffix(rest, `"`))
		if noFlagsCommand().MatchString(text) || !isCommand(words) {
			return text
		}
		return program + " " + flags + " " + rest
	})
}

// GlueCommands replaces the spaces within the commands in prose.
func GlueCommands(prose, glue string) string {
	return commandLine().ReplaceAllStringFunc(prose, func(command string) string {
		// A match may end with the space after the command, which must stay a space.
		last := len(command) - 1
		return strings.ReplaceAll(command[:last], " ", glue) + command[last:]
	})
}
