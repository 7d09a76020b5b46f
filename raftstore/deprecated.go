package raftstore

import (
	"context"

	"github.com/conclave-kv/conclave/raftstore/mesh"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// Deprecated: use mesh.ALPN.
const ALPNPeer = mesh.ALPN

// Codes of a CallError.
const (
	// Deprecated: use mesh.CodeBusy.
	CodeBusy = mesh.CodeBusy
	// Deprecated: use mesh.CodeClosed.
	CodeClosed = mesh.CodeClosed
	// Deprecated: use mesh.CodeFailed.
	CodeFailed = mesh.CodeFailed
	// Deprecated: use mesh.CodeNoHandler.
	CodeNoHandler = mesh.CodeNoHandler
)

var (
	// Deprecated: use mesh.ErrBusy.
	ErrBusy = mesh.ErrBusy
	// Deprecated: use mesh.ErrConnectionLost.
	ErrConnectionLost = mesh.ErrConnectionLost
	// Deprecated: use mesh.ErrDuplicate.
	ErrDuplicate = mesh.ErrDuplicate
	// Deprecated: use mesh.ErrClosed.
	ErrMeshClosed = mesh.ErrClosed
	// Deprecated: use mesh.ErrNotMember.
	ErrNotMember = mesh.ErrNotMember
	// Deprecated: use mesh.ErrOtherCluster.
	ErrOtherCluster = mesh.ErrOtherCluster
	// Deprecated: use mesh.ErrRefused.
	ErrRefused = mesh.ErrRefused
	// Deprecated: use mesh.ErrUnreachable.
	ErrUnreachable = mesh.ErrUnreachable
)

type (
	// Deprecated: use FirstStart.
	Agreement = FirstStart
	// Deprecated: use mesh.CallError.
	CallError = mesh.CallError
	// Deprecated: use mesh.Handler.
	Handler = mesh.Handler
	// Deprecated: use mesh.Hello.
	Hello = mesh.Hello
	// Deprecated: use mesh.Kind.
	Kind = mesh.Kind
	// Deprecated: use mesh.Config.
	MeshConfig = mesh.Config
	// Deprecated: use mesh.PeerStatus.
	PeerStatus = mesh.PeerStatus
	// Deprecated: use mesh.RefusedError.
	RefusedError = mesh.RefusedError
)

// Kinds of calls that package member defines and handles.
const (
	// KindForward carries a batch of requests to the leader of a term.
	//
	// Deprecated: the number stays; new code leaves this call to package member.
	KindForward mesh.Kind = 4
	// KindChange asks the leader to change the membership.
	//
	// Deprecated: the number stays; new code leaves this call to package member.
	KindChange mesh.Kind = 6
	// KindDefragTurn asks the leader whether a member may defragment.
	//
	// Deprecated: the number stays; new code leaves this call to package member.
	KindDefragTurn mesh.Kind = 8
	// KindHashKV asks a member for the hash of its keys at a revision.
	//
	// Deprecated: the number stays; new code leaves this call to package member.
	KindHashKV mesh.Kind = 9
	// KindLeaseRenew asks the leader to renew leases.
	//
	// Deprecated: the number stays; new code leaves this call to package member.
	KindLeaseRenew mesh.Kind = 10
	// KindLeaseTTL asks the leader for the remaining TTL of a lease.
	//
	// Deprecated: the number stays; new code leaves this call to package member.
	KindLeaseTTL mesh.Kind = 11
)

var (
	// Deprecated: use wal.ErrCorrupt.
	ErrCorruptLog = wal.ErrCorrupt
	// Deprecated: use wal.ErrOldFormat.
	ErrOldLog = wal.ErrOldFormat
)

// Deprecated: use Progress.
type Level = Progress

// Deprecated: use Progress.
func (n *Node) Level(ctx context.Context, id uint64) (Progress, error) { return n.Progress(ctx, id) }
