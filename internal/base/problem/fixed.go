package problem

import "fmt"

// Fixed is an error whose text cannot change, because programs compare it. It has no remedies: the command line
// chooses them by the code, so a server never dictates a command.
type Fixed struct {
	Err  error
	Code Code
	// Message is shown to users instead of the error text. It may be empty.
	Message string
}

func (f *Fixed) Error() string { return f.Err.Error() }
func (f *Fixed) Unwrap() error { return f.Err }

// Mark returns an error with the text of err, and a code.
func (c Code) Mark(err error) error { return &Fixed{Err: err, Code: c} }

// Explain is Mark with a message for users.
func (c Code) Explain(err error, format string, args ...any) error {
	return &Fixed{Err: err, Code: c, Message: fmt.Sprintf(format, args...)}
}

// The codes that members send to clients. docs/reference/errors.md lists them.
const (
	EvictsItself     Code = "evicts-itself"
	Evicted          Code = "evicted"
	EvictsUnknown    Code = "evicts-unknown"
	NothingToRetire  Code = "nothing-to-retire"
	CAExpiresSoon    Code = "ca-expires-soon"
	CAIsRoot         Code = "ca-is-root"
	CAIsActive       Code = "ca-is-active"
	BadLifetime      Code = "bad-lifetime"
	CertificateQuota Code = "certificate-quota"
	FollowCopying    Code = "follow-copying"
	FollowNotEmpty   Code = "follow-not-empty"
	FollowsOther     Code = "follows-other"
	FollowEnded      Code = "follow-ended"
	FollowAuth       Code = "follow-auth"
	NotReplicated    Code = "not-replicated"
	DefragOutrun     Code = "defrag-outrun"
	ValueLost        Code = "value-lost"
	DataDamaged      Code = "data-damaged"
)

// UnusableLog is the code of a log with which a member cannot start. It is not sent.
const UnusableLog Code = "unusable-log"
