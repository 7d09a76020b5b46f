package client

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/base/errcode"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

// ConfigError reports invalid Options, such as an unreadable certificate file.
type ConfigError struct{ error }

func (e *ConfigError) Unwrap() error { return e.error }

// ConfigErrorf returns a formatted *ConfigError.
func ConfigErrorf(format string, args ...any) error { return &ConfigError{fmt.Errorf(format, args...)} }

// ConnectError reports that a client could not be opened, usually because its login failed.
type ConnectError struct{ error }

func (e *ConnectError) Unwrap() error { return e.error }

// UnreachableError is the error of a call that got no response. It wraps the error of the call's
// context, if that expired.
type UnreachableError struct {
	Hint string // what the user can do; may be empty

	Disconnected bool // the connection to at least one endpoint has failed
	Closed       bool // a server has accepted a connection, and closed it
	MayBeRevoked bool // a server has rejected a client certificate that looks valid
	OtherCA      bool // a member of the client certificate's cluster has a CA that the client does not trust
	Permanent    bool // every endpoint has failed in a way that retrying does not cure
	Unanswered   bool // the client was connected, and no server has sent an error

	cause     error
	connected bool // to at least one endpoint
	lockedOut bool // see LockedOutByCA
	state     string
	last      *problem.Fixed
}

func (u *UnreachableError) Unwrap() error { return u.cause }

// LockedOutByCA reports whether a majority of the endpoints has responded with a mismatch of CAs, as after the
// client's CA was retired. Fewer are not enough, because those members may have missed a rotation.
func (u *UnreachableError) LockedOutByCA() bool { return u.lockedOut }

// As provides the code of the last error that a server sent.
func (u *UnreachableError) As(target any) bool {
	return u.last != nil && errors.As(u.last, target)
}

func (u *UnreachableError) Error() string {
	if u.Hint == "" {
		return u.Failure()
	}
	return u.Failure() + "; " + u.Hint
}

// Failure returns the error's text without the hint.
func (u *UnreachableError) Failure() string {
	if u.cause == nil {
		return u.state
	}
	return u.cause.Error() + ": " + u.state
}

// NoRelay is the error text for a request that a following cluster did not send to its source.
// Members and etcd's clients recognize it, and may retry even a write.
const NoRelay = "there is no connection available"

// NoLeaderHint is the hint for a call to which a connected member did not respond.
const NoLeaderHint = "the cluster may have no leader: see conclave status"

const noRelayHint = `this cluster follows another one, and serves clients only while "conclave follow" is running: see conclave doctor`

// IsUnavailable reports whether err means that the cluster is unreachable or has no leader, so
// that a retry may succeed.
func IsUnavailable(err error) bool {
	code := status.Code(err)
	if etcdErr, ok := errors.AsType[rpctypes.EtcdError](err); ok {
		code = etcdErr.Code()
	}
	return code == codes.Unavailable || errors.Is(err, context.DeadlineExceeded)
}

// StripStatus reduces a gRPC status error to its message and its problem.Code. Other errors are returned unchanged.
func StripStatus(err error) error {
	s, ok := status.FromError(err)
	if !ok || err == nil {
		return err
	}
	if sent := errcode.Find(err); sent != nil {
		return strippedError{s.Message(), sent}
	}
	return errors.New(s.Message())
}

// strippedError has the text of an error together with that of its wrappers.
type strippedError struct {
	text string
	sent *problem.Fixed
}

func (e strippedError) Error() string { return e.text }
func (e strippedError) Unwrap() error { return e.sent }
