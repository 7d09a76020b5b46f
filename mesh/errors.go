package mesh

import (
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// The texts keep the prefix raftstore, because users search their logs for them.
var (
	// ErrUnreachable: no connection to that member; nothing was sent. It wraps the reason,
	// if that is known.
	ErrUnreachable = errors.New("raftstore: member is not connected")
	// ErrConnectionLost: the connection ended before the answer came. Unknown
	// outcome.
	ErrConnectionLost = errors.New("raftstore: connection to member was lost")
	// ErrBusy: the bound on calls in flight to that member is reached;
	// nothing was sent.
	ErrBusy = errors.New("raftstore: too many calls to member in flight")
	// ErrOtherCluster: the address leads to a member of another cluster.
	ErrOtherCluster = errors.New("raftstore: member of another cluster")
	// ErrVersion: the versions of the two members cannot run together.
	ErrVersion = errors.New("raftstore: member of an unsupported version")
	// errRefused: one side refused to open a session. See RefusedError.
	errRefused = errors.New("raftstore: session refused")
	// ErrHandshake: the address accepted a connection, but no session was opened. So a process is
	// running there. The error has the text of its cause, and wraps it.
	ErrHandshake = errors.New("raftstore: handshake failed")
	// ErrRemoved: the refused side was removed from the cluster.
	ErrRemoved = errors.New("raftstore: member was removed from the cluster")
	// ErrNotMember: the id is not in the member table of the refusing side, or
	// not yet. It is tried again soon.
	ErrNotMember = errors.New("raftstore: not a member of the cluster")
	// ErrDuplicate: another process runs under the same member id.
	ErrDuplicate = errors.New("raftstore: two processes run under one member id")
	// ErrRevoked: the certificate of the refused side was revoked.
	ErrRevoked = errors.New("raftstore: certificate was revoked")
	// errClosed: the mesh is closed. Unknown outcome for calls in progress.
	errClosed = errors.New("raftstore: mesh is closed")
)

// handshakeError marks its cause as ErrHandshake.
type handshakeError struct{ error }

func (e handshakeError) Unwrap() error        { return e.error }
func (e handshakeError) Is(target error) bool { return target == ErrHandshake }

// RefusedError says why a session was not opened, and on which side. It
// matches errRefused, and ErrOtherCluster, ErrRemoved, ErrNotMember,
// ErrDuplicate or ErrRevoked where that is the reason.
type RefusedError struct {
	// ByPeer is true when the other member refused.
	ByPeer bool
	// Text is one line for people.
	Text string
	// Peer is the member that refused, if ByPeer.
	Peer Hello
	code conclavepb.PeerRefusal_Code
}

func (e *RefusedError) Error() string {
	if e.ByPeer {
		return "refused by the peer: " + e.Text
	}
	return "refused: " + e.Text
}

// Is matches the sentinels.
func (e *RefusedError) Is(target error) bool {
	return target == errRefused || target == refusalReasons[e.code]
}

// refusalReasons are the codes that a caller can tell apart.
var refusalReasons = map[conclavepb.PeerRefusal_Code]error{
	conclavepb.PeerRefusal_PROTOCOL:      ErrVersion,
	conclavepb.PeerRefusal_OTHER_CLUSTER: ErrOtherCluster,
	conclavepb.PeerRefusal_REMOVED:       ErrRemoved,
	conclavepb.PeerRefusal_NOT_MEMBER:    ErrNotMember,
	conclavepb.PeerRefusal_DUPLICATE:     ErrDuplicate,
	conclavepb.PeerRefusal_REVOKED:       ErrRevoked,
}

// Passing reports whether a refusal by a peer may be transient.
func (e *RefusedError) Passing() bool {
	switch e.code {
	case conclavepb.PeerRefusal_CLOSING, conclavepb.PeerRefusal_NOT_MEMBER, conclavepb.PeerRefusal_DUPLICATE:
		return true
	}
	return false
}

func refuse(code conclavepb.PeerRefusal_Code, format string, args ...any) *RefusedError {
	return &RefusedError{Text: fmt.Sprintf(format, args...), code: code}
}

// Codes of a CallError that the mesh itself returns. A handler may use any
// other.
const (
	// CodeFailed: the handler returned an error without a code.
	CodeFailed uint32 = 1<<32 - 1 - iota
	// CodeNoHandler: nobody answers that kind there (yet); nothing was done.
	CodeNoHandler
	// CodeBusy: the member handles too many calls of ours; nothing was done.
	CodeBusy
	// CodeClosed: the handling end is shutting down.
	CodeClosed
)

// CallError is the error a handler on another member returned. Handlers may
// return one to choose its code.
type CallError struct {
	Code uint32
	Text string
}

func (e *CallError) Error() string { return e.Text }

// asCallError converts err to the error that the caller receives.
func asCallError(err error) *CallError {
	if call, ok := errors.AsType[*CallError](err); ok {
		return call
	}
	return &CallError{Code: CodeFailed, Text: err.Error()}
}

// stableText is the part of err that is the same at each retry. The ephemeral port in a
// socket error is not.
func stableText(err error) string {
	if err == nil {
		return ""
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Err != nil {
		return op.Op + ": " + op.Err.Error()
	}
	return err.Error()
}

// errClosedByPeer is the usual end of a connection.
var errClosedByPeer = errors.New("closed by the peer")

// closeReason describes the usual reasons why a connection closes.
func closeReason(err error) error {
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return errClosedByPeer
	default:
		return err
	}
}
