package pki

import (
	"context"
	"fmt"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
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
	// CheckLoginRule returns an error if a rule does not apply at present, such as while authentication is disabled.
	CheckLoginRule(*pb.LoginRule) error
	// BindsTokensTo reports whether the join tokens that a caller creates now are to depend on its role root.
	BindsTokensTo(caller string) bool
	// CheckJoinToken returns an error if the creator of such a token has lost that role.
	CheckJoinToken(*pb.JoinToken) error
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
