package pki

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/wait"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/pki/vault"
)

const (
	// formPollInterval is how often a member checks whether it leads, while the cluster has no CAs.
	formPollInterval = 100 * time.Millisecond
	// minCheckInterval is the shortest pause between two checks of the ledger while only other state changes.
	minCheckInterval = 50 * time.Millisecond
	// maxCheckInterval bounds the time between two checks of the clock, which may jump.
	maxCheckInterval = time.Minute
	// warnInterval is how often a member logs that it cannot renew its certificates.
	warnInterval = time.Hour
	// proposeTimeout bounds one proposal.
	proposeTimeout = 10 * time.Second
	// Failures are tried again after minBackoff, doubling to maxBackoff.
	minBackoff = 500 * time.Millisecond
	maxBackoff = time.Minute
)

// Attach makes the Renewer enforce the cluster's ledger. Until then it accepts revoked certificates, so call
// Attach before admitting clients. Run attaches its cluster too, but a caller cannot tell when.
func (r *Renewer) Attach(cluster Cluster) { r.cluster.Store(&cluster) }

// Run maintains the PKI until ctx ends. If this member leads and the cluster has no CAs, it
// creates them. Then it keeps this member's certificates, its copy of the CAs and its entry in
// the ledger up to date. It logs failures and tries again. It returns ctx's error, or one that
// wraps errStolenCAs. It must be called once.
func (r *Renewer) Run(ctx context.Context, c Cluster) error {
	r.Attach(c)
	var lock mirrorLock
	defer lock.release()

	return r.repeat(ctx, func() error {
		seen := c.Ledger()
		if seen.Trust() != nil && !r.o.ReadOnly {
			lock.hold(r.o.DataDir)
		}

		next, err := r.maintainOnce(ctx, c, seen)
		if err != nil {
			return err
		}
		r.awaitWork(ctx, c, seen, next)
		return nil
	})
}

// Follow is the part of Run that proposes nothing: it keeps this member's copy of the CAs and its certificates up to
// date, which the member may need to reach its peers at all. It returns the errors of Run, and must have returned
// before Run is called.
func (r *Renewer) Follow(ctx context.Context, c Cluster) error {
	return r.repeat(ctx, func() error {
		seen := c.Ledger()
		if seen.Trust() != nil {
			if err := r.followTrust(seen); err != nil {
				return err
			}
			if err := r.renew(); err != nil {
				return err
			}
		}

		awaitLedger(ctx, c, seen, maxCheckInterval)
		return nil
	})
}

// repeat calls step until ctx ends or the CAs turn out to be stolen. It pauses after any other failure.
func (r *Renewer) repeat(ctx context.Context, step func() error) error {
	retry := wait.Backoff{Min: minBackoff, Max: maxBackoff}
	for ctx.Err() == nil {
		err := step()
		switch {
		case err == nil:
			retry.Reset()
		case errors.Is(err, errStolenCAs):
			return err
		case ctx.Err() == nil:
			delay := retry.Next()
			r.o.Log.Warn().Err(err).Dur("retry-in", delay).Msg("cannot update the certificates of this member; retrying")
			wait.For(ctx, delay+rand.N(delay/4))
		}
	}
	return ctx.Err()
}

// awaitLedger returns when the ledger differs from seen, or after timeout.
func awaitLedger(ctx context.Context, c Cluster, seen *ledger.View, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for ctx.Err() == nil {
		changed := c.Changed()
		if c.Ledger() != seen {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
		// Usually something else has changed, which may happen many times a second.
		if c.Ledger() == seen {
			wait.For(ctx, minCheckInterval)
		}
	}
}

// maintainOnce brings everything up to date once, and returns the delay until the next run.
func (r *Renewer) maintainOnce(ctx context.Context, c Cluster, view *ledger.View) (time.Duration, error) {
	if view.Trust() == nil {
		return formPollInterval, r.form(ctx, c)
	}

	r.ensureHostKey()
	if err := r.followTrust(view); err != nil {
		return 0, err
	}

	// The ledger gets the current certificates even if they cannot be renewed now.
	renewErr := r.renew()
	if err := r.certify(ctx, c, view); err != nil {
		return 0, errors.Join(renewErr, err)
	}
	if err := r.serveCommands(ctx, c); err != nil {
		return 0, errors.Join(renewErr, err)
	}

	r.reportSightings(ctx, c, view)
	if r.mayReseal(view) {
		if err := r.maintainVault(ctx, c, view); err != nil {
			return 0, errors.Join(renewErr, err)
		}
	}

	ring := r.ring.Load()
	if renewErr != nil && ring.cas == nil {
		r.o.Log.Warn().Err(renewErr).Msg("cannot renew the certificates of this member")
		return warnInterval, nil
	}

	next := ring.peer.renewAt
	if ring.server.usable(r.o.Now()) && ring.server.renewAt.Before(next) {
		next = ring.server.renewAt
	}
	delay := min(max(next.Sub(r.o.Now()), time.Second), maxCheckInterval)
	if !r.resealNeededSince.IsZero() {
		delay = min(delay, resealDelay)
	}
	return delay, renewErr
}

// followTrust starts to use the CAs of the ledger, unless this host's key was evicted.
func (r *Renewer) followTrust(view *ledger.View) error {
	if m, _ := view.Certified(r.o.Member); !m.GetEvicted() { // an evicted member exits when it learns of its removal
		if err := r.checkHostKey(view.Trust()); err != nil {
			return err
		}
	}
	return r.adopt(view.Trust())
}

// form proposes the first generation if this member leads. After a restore that kept the CAs it
// proposes those again, so that clients' certificates stay valid.
func (r *Renewer) form(ctx context.Context, c Cluster) error {
	if r.o.Adopting || !c.IsLeader() {
		return nil
	}
	if r.o.Secret == nil {
		return fmt.Errorf("%w: the cluster has no certificate authorities and its leader has no cluster secret: start the leader with that file", vault.ErrSecretFile)
	}

	var g *pb.Generation
	var err error
	if restored := r.ring.Load().cas; restored != nil {
		g, err = r.o.Secret.FirstGeneration(1, restored.peer, restored.client, r.o.Now())
	} else {
		g, err = r.o.Secret.NewGeneration(1, r.o.Now())
	}
	if err != nil {
		return fmt.Errorf("create the cluster's CAs: %w", err)
	}

	if restored := r.ring.Load().cas; restored != nil {
		g.ClientCaIssuers = rawOf(restored.client.Issuers())
	}
	return r.proposeFirst(ctx, c, g)
}

// adopt starts to use the CAs of the ledger, after it has written them to disk.
func (r *Renewer) adopt(t *pb.Trust) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	ring := r.ring.Load()
	if domain := t.GetGenerations()[0].GetTrustDomain(); domain != r.trustDomain {
		return fmt.Errorf("the cluster's CAs belong to trust domain %s, but this member's --cluster-secret-file %s belongs to %s",
			domain, r.o.SecretFile, r.trustDomain)
	}
	if ring.trust == t || proto.Equal(ring.trust, t) {
		return nil
	}

	next, err := r.openRing(t)
	if err != nil {
		return err
	}
	if next.keys == nil && next.olderThan(ring) {
		return nil // a member that joined with a token replays old CAs first, and could not issue itself a certificate of those
	}
	if err := r.checkStolenCAs(next); err != nil {
		if next.olderThan(ring) {
			return nil // the member replays its log from before the eviction
		}
		return err
	}

	if err := r.saveExternalCAs(next.known); err != nil {
		return fmt.Errorf("save the old CAs: %w", err)
	}
	if err := saveMirror(r.o.DataDir, r.o.Member, t, next.known); err != nil {
		return err
	}
	if next.keys == nil {
		r.o.Log.Warn().Msg("cannot decrypt the CA keys, so this member cannot renew its certificates; start it with the current cluster secret file, or with a host key (--host-key-file)")
	}

	next.peer = ring.peer
	next.admission = true
	if next.signerOf(ring.peer.leaf()) != nil && ring.server != nil && next.signerOf(ring.server.leaf()) != nil {
		next.server = ring.server
		next.admission = false
	}

	r.rememberDistrust(ring, next)
	next.refreshChain()
	r.ring.Store(next) // not swapped: connections stay until the own certificate changes
	return nil
}

// olderThan reports whether later has newer CAs than k.
func (k *keyring) olderThan(later *keyring) bool {
	at := slices.IndexFunc(later.known, func(g *roots) bool { return g.peer.Equal(k.roots.peer) })
	return at >= 0 && at < len(later.known)-1
}

func (c *credential) signedBy(ca *x509.Certificate) bool {
	return c != nil && c.leaf().CheckSignatureFrom(ca) == nil
}

// certify adds this member's current certificates to the ledger. From then on every member
// refuses its admission certificates.
func (r *Renewer) certify(ctx context.Context, c Cluster, view *ledger.View) error {
	ring := r.ring.Load()
	if ring.admission {
		return errors.New("this member has no certificate from the cluster's CAs")
	}

	var pruneAt int64 // 0 drops no record
	if now := r.o.Now(); r.clock.settled(now) {
		pruneAt = now.Unix()
	}

	peer := ring.peer.leaf()
	server := ring.server.leaf()
	m, ok := view.Certified(r.o.Member)
	recorded := ok && bytes.Equal(m.GetSerial(), peer.SerialNumber.Bytes()) &&
		view.InInventory(peer.SerialNumber.Bytes(), peer.Raw) && m.GetHostKey() == r.recipient()

	oldAccess := r.ownOldAccess()
	if recorded && proto.Equal(m.GetOldAccess(), oldAccess) {
		r.signalCertified()
		return nil
	}

	m = &pb.CertifiedMember{
		Id: r.o.Member, Generation: ring.signerOf(peer).generation, Serial: peer.SerialNumber.Bytes(), NotAfter: peer.NotAfter.Unix(),
		HostKey: r.recipient(), OldAccess: oldAccess,
	}

	cmd, err := ledger.Certify(m, []*pb.Issued{
		record(peer, certificate.ProfilePeer, m.GetGeneration(), bySelf),
		record(server, certificate.ProfileServer, ring.signerOf(server).generation, bySelf),
	}, pruneAt)
	if err != nil {
		return err
	}
	if err := propose(ctx, c, cmd); err != nil {
		return fmt.Errorf("record this member's certificate in the inventory: %w", err)
	}

	r.signalCertified()
	return nil
}

// signalCertified closes the channel of Certified. Only Run's goroutine calls it.
func (r *Renewer) signalCertified() {
	if !wait.IsClosed(r.certified) {
		close(r.certified)
	}
}

// propose proposes a command within proposeTimeout.
func propose(ctx context.Context, c Cluster, cmd []byte) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	return c.Propose(ctx, cmd)
}
