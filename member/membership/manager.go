package membership

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member/autopilot"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// Config describes a Manager's member. The fields have the same meaning as in member.Config.
type Config struct {
	ID               uint64
	RequestTimeout   time.Duration
	StrictReconfig   bool
	MaxLearners      int
	ReplaceDeadAfter time.Duration
	HealthInterval   time.Duration
	MemberID         func(peerURLs []string, salt string) uint64
	SameURL          func(a, b string) bool
	Log              zerolog.Logger
	ElectionTimeout  time.Duration
	Autopilot        *autopilot.Options
	Acted            func(autopilot.Action)
	BeginChange      func(adds bool) (end func(), ok bool)
	// ProposeSize replicates the target size, and returns when this member has applied it.
	ProposeSize func(context.Context, *conclavepb.ClusterSize) error
	// ProposeRejoin does the same for the mark that precedes a removal.
	ProposeRejoin func(context.Context, *conclavepb.Rejoin) error
}

// A Host is the member that a Manager works for. Several goroutines call it at once.
type Host interface {
	// View returns this member's newest state. Changed returns a channel that is closed
	// when its members or its feature level change.
	View() *fsm.View
	Changed() <-chan struct{}
	// Confirm returns an error if the caller in ctx is not authorized for a request. It decides by an
	// up-to-date state.
	Confirm(ctx context.Context, method string, request any) error
	// Stopped is closed when this member stops.
	Stopped() <-chan struct{}
	// TimeoutError returns the error for a request that got no outcome in time, or before this member left.
	TimeoutError() error
	// Header returns the header of a response.
	Header(revision int64) *pb.ResponseHeader
	// ConnectedSince reports whether another member is connected to this one, and since when.
	ConnectedSince(member uint64) (since time.Time, connected bool)
	// AskChange sends a change to Manager.AnswerChange of the leader. Error:
	// raftstore.ErrNotLeader if the change was definitely not made.
	AskChange(ctx context.Context, leader uint64, change []byte) ([]byte, error)
	// AskConnected asks Manager.AnswerConnected of another member.
	AskConnected(ctx context.Context, member uint64, question []byte) ([]byte, error)
	// Promoted is called after each promotion by this member as the leader, with its error.
	Promoted(err error)
}

// A Manager changes the membership, and says which members are connected.
type Manager struct {
	cfg  Config
	host Host
	node *raftstore.Node

	// removing is held from the mark of a member until its removal, so that no other removal can use that mark.
	removing sync.Mutex
	requests joinRequests
	activity atomic.Pointer[activity]
}

// New makes a Manager for a member that runs.
func New(cfg Config, host Host, node *raftstore.Node) *Manager {
	m := &Manager{cfg: cfg, host: host, node: node, requests: joinRequests{hosts: map[string]joinRequest{}}}
	m.activity.Store(new(activity))
	return m
}

func (m *Manager) isLeader() bool {
	lead, _ := m.node.Leadership()
	return lead.Leader == m.cfg.ID
}

func (m *Manager) stopped() bool { return wait.IsClosed(m.host.Stopped()) }
