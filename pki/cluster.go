package pki

import (
	"context"
	"errors"
	"fmt"

	"github.com/conclave-kv/conclave/pki/ledger"
)

// Cluster is the running member, as a Renewer uses it. Methods are called
// from Run's goroutine and from those of TLS handshakes.
type Cluster interface {
	// Ledger returns the newest ledger that this member has applied, nil before there is any. It
	// returns the same View as long as the ledger has not changed.
	Ledger() *ledger.View
	// Changed returns a channel that is closed at the next change of the ledger, or perhaps of
	// something else. Call it before Ledger, so as not to miss a change.
	Changed() <-chan struct{}
	// IsLeader reports whether this member believes that it is the leader.
	IsLeader() bool
	// Propose proposes a ledger command, waits until this member has applied it, and returns its
	// answer: nil, or an error that wraps ledger.ErrRejected if the command was refused.
	Propose(ctx context.Context, cmd []byte) error
}

// TrustCluster is a Cluster that also accepts the ledger commands of feature level 4: host keys, imported
// CAs, revocations and join tokens. Renewer.Run checks whether its Cluster is one, so that a plain Cluster
// still works.
type TrustCluster interface {
	Cluster
	// Capable reports whether all members understand the commands that need feature level 4. A member
	// of an earlier version stops at a command with an unknown field.
	Capable() bool
	// ProposeTrust is Propose for the commands that need Capable. Until then it refuses them.
	ProposeTrust(ctx context.Context, cmd []byte) error
}

// LevelCluster is a Cluster that reports its feature level. The Renewer proposes commands that need
// ledger.OriginLevel only to such a Cluster.
type LevelCluster interface {
	Cluster
	// Level returns the feature level that this member has applied.
	Level() uint32
}

// storesOrigins reports whether all members understand the commands of ledger.OriginLevel.
func storesOrigins(c Cluster) bool { return hasLevel(c, ledger.OriginLevel) }

func hasLevel(c Cluster, level uint32) bool { return levelOf(c) >= level }

// levelOf returns the cluster's feature level, 0 if it is not known.
func levelOf(c Cluster) uint32 {
	if l, ok := c.(LevelCluster); ok {
		return l.Level()
	}
	return 0
}

// errJustFormed is the error of the certificate service before Attach.
var errJustFormed = fmt.Errorf("%w: the cluster has just formed; ask another member", ErrNoIssuer)

// view returns the newest ledger that this member has applied, nil before there is any.
func (r *Renewer) view() *ledger.View {
	if c := r.cluster.Load(); c != nil {
		return (*c).Ledger()
	}
	return nil
}

func withTrust(c Cluster) TrustCluster {
	if t, ok := c.(TrustCluster); ok {
		return t
	}
	return plainCluster{c}
}

// plainCluster is a Cluster that knows no later commands.
type plainCluster struct{ Cluster }

func (plainCluster) Capable() bool { return false }

func (plainCluster) ProposeTrust(context.Context, []byte) error {
	return fmt.Errorf("change the trust of this cluster: %w", errors.ErrUnsupported)
}
