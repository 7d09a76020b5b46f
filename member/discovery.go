package member

import (
	"context"

	"github.com/conclave-kv/conclave/bootstrap/discovery/registry"
	"github.com/conclave-kv/conclave/internal/base/callercert"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// Tokens is the cluster's registry of discovery tokens. The discovery service uses it.
type Tokens struct{ m *Member }

// Tokens returns the registry of discovery tokens.
func (m *Member) Tokens() Tokens { return Tokens{m} }

// View returns the registry. The read is linearizable. Errors: those of a read.
func (t Tokens) View(ctx context.Context) (*registry.View, error) {
	if err := t.m.confirmCertificate(ctx); err != nil {
		return nil, err
	}
	return t.m.View().Discovery, nil
}

// Apply replicates a command of the registry, and waits until this member has applied it.
// Errors: those of the registry, those of a proposal.
func (t Tokens) Apply(ctx context.Context, cmd []byte) error {
	if callercert.FromContext(ctx) != nil {
		if err := t.m.confirmCertificate(ctx); err != nil {
			return err
		}
	}

	ctx, cancel := t.m.withTimeout(ctx)
	defer cancel()
	return t.m.proposer.ProposeEncoded(ctx, fsm.KindDiscovery, cmd)
}

// Changed returns a channel that is closed when the registry may have changed.
func (t Tokens) Changed() <-chan struct{} { return t.m.Changed() }
