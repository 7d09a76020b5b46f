package pki

import (
	"context"
	"errors"
	"fmt"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// HasCAs reports whether this member knows the cluster's CAs, from its data directory or from the ledger.
func (r *Renewer) HasCAs() bool {
	if r.ring.Load().trust != nil {
		return true
	}
	c := r.cluster.Load()
	return c != nil && (*c).Ledger().Trust() != nil
}

// Unseal is vault.Secret.Unseal with the secret that this member started with.
func (r *Renewer) Unseal(purpose string, sealed []byte) ([]byte, error) {
	if r.o.Secret == nil {
		return nil, errors.New("this member has no cluster secret")
	}
	return r.o.Secret.Unseal(purpose, sealed)
}

// CreateCAs creates the first CAs of a cluster that has run without them. old says how each member still serves
// its old clients. The sealed keys are replicated, so every member must have closed its old peer transport.
func (r *Renewer) CreateCAs(ctx context.Context, old []*pb.OldAccess) error {
	c := r.cluster.Load()
	if c == nil || r.o.Secret == nil {
		return errors.New("the leader is still starting, or has no cluster secret")
	}
	g, err := r.o.Secret.NewGeneration(1, r.o.Now())
	if err != nil {
		return fmt.Errorf("create the cluster's CAs: %w", err)
	}
	g.OldAccess = old
	return r.proposeFirst(ctx, *c, g)
}

// proposeFirst replicates the first generation of CAs.
func (r *Renewer) proposeFirst(ctx context.Context, c Cluster, g *pb.Generation) error {
	cmd, err := ledger.Create(g)
	if err != nil {
		return err
	}
	if err := propose(ctx, c, cmd); err != nil {
		return fmt.Errorf("replicate the cluster's CAs: %w", err)
	}
	r.o.Log.Info().Str("trust-domain", r.trustDomain).Uint64("generation", g.GetNumber()).
		Msg("created the CAs of the cluster")
	return nil
}
