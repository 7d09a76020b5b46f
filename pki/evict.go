package pki

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/base/problem"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// Evict invalidates everything that the host of a member holds or could have signed. Its disk has the CA
// keys, the cluster secret and the member's certificates. So the cluster gets new CAs and no secret, and
// rejects the member from then on. Certificates issued on the host are revoked, except those that the
// request keeps. The caller has to remove the member from the cluster. A second call revokes only what
// the first one kept or did not finish. Without Confirmed, the request only lists the consequences.
func (i *Issuer) Evict(ctx context.Context, req *pb.EvictRequest) (*pb.EvictResponse, error) {
	id := req.GetMember()
	if id == i.r.o.Member {
		err := fmt.Errorf("%w: member %x was asked to throw out itself; ask another one (--endpoints)", certificate.ErrRequest, id)
		return nil, problem.EvictsItself.Explain(err, "member %x cannot evict itself", id)
	}

	if attached := i.r.cluster.Load(); attached != nil {
		if err := i.r.recordNotes(ctx, *attached); err != nil { // what was issued here a moment ago counts too
			return nil, err
		}
		if err := i.r.recordKeptCaller(ctx, *attached, req); err != nil {
			return nil, err
		}
	}

	var eviction *pb.Eviction
	var resp *pb.EvictResponse
	c, err := i.change(ctx, func(d *trustDraft) (err error) {
		m, ok := d.view.Certified(id)
		if !ok {
			if err := i.r.checkUncertified(d.view, req); err != nil {
				return err
			}
		}

		if eviction, resp, err = i.r.planEviction(d.view, req); err != nil {
			return err
		}
		resp.AlreadyEvicted = m.GetEvicted()
		if m.GetEvicted() || !req.GetConfirmed() {
			return errUnconfirmed
		}

		if err := i.r.requireHostKeys(d, id); err != nil {
			return err
		}
		if err := i.r.nextCAs(d, nil); err != nil {
			return err
		}

		d.change.Distrust = true
		d.change.Evict = id
		d.change.Eviction = eviction
		d.change.Generation.Evicted = eviction.GetAliases()
		d.change.Generation.PeerCaCross = nil

		i.r.closeAdmission(d)
		openers := append([]*pb.Opener{}, i.r.openers(d.trust, d.keys, d.view)...) // nil would mean all of them
		d.openers = slices.DeleteFunc(openers, func(o *pb.Opener) bool { return o.GetMember() == id })
		return nil
	})
	if err != nil && err != errUnconfirmed { //nolint:errorlint // it is returned as it is
		return nil, err
	}

	if err == nil {
		i.r.o.Log.Warn().Func(logging.Member("member", id)).Msg("evicted a member: rotated the CAs and removed the cluster secret")
	}
	if req.GetConfirmed() {
		// The caller's connection closes if its certificate is among them.
		if err := i.r.revokeExposed(context.WithoutCancel(ctx), c, eviction); err != nil {
			return nil, fmt.Errorf("member %x is evicted, but some certificates from its host are still valid; run the command again: %w", id, err)
		}
	}

	resp.Warnings = append(resp.Warnings, i.remainingAfterEviction(id)...)
	resp.Trust = i.r.trustStatus(c.Ledger())
	return resp, nil
}

// checkUncertified decides on the eviction of a member that never started in this cluster. After a
// restore, a recovery or a readmission, its host may have the CA keys nevertheless. The request has
// a name if the ID is or was in the member list; any other ID must appear in the inventory.
func (r *Renewer) checkUncertified(view *ledger.View, req *pb.EvictRequest) error {
	id := req.GetMember()
	name, recorded := recordedHost(view, id)
	if !recorded && req.GetName() == "" {
		err := fmt.Errorf("%w: no certificate names member %x: see conclave member list", certificate.ErrRequest, id)
		return problem.EvictsUnknown.Explain(err, "eviction refused: no certificate names member %x", id)
	}
	for _, m := range r.clusterMembers().GetMembers() {
		if req.GetName() == "" && name != "" && ledger.HostName(m.GetName()) == name {
			return fmt.Errorf("%w: the host of member %x may now be member %x, which has the same name and would get the new keys; evict that member instead",
				certificate.ErrRequest, id, m.GetId())
		}
	}
	return nil
}

// recordedHost reports whether the inventory mentions a member, and returns its name if it has that.
func recordedHost(view *ledger.View, id uint64) (name string, recorded bool) {
	if id == 0 {
		return "", false
	}
	for _, i := range view.Issued() {
		if host, _ := ledger.HostOf(i); host.GetMember() == id {
			name = cmp.Or(name, host.GetName())
			recorded = true
		}
		recorded = recorded || i.GetMember() == id
	}
	return name, recorded
}

// revokeExposed revokes the certificates of an evicted host that an earlier eviction kept or missed.
// It repeats until no renewal was committed in between.
func (r *Renewer) revokeExposed(ctx context.Context, c Cluster, e *pb.Eviction) error {
	for revokedAny := true; revokedAny; {
		revokedAny = false
		view := c.Ledger()
		for serial := range view.Exposed(e) {
			issued := view.Record([]byte(serial))
			if view.Revoked()[serial].GetAt() != 0 || issued.GetNotAfter() <= r.o.Now().Unix() {
				continue
			}
			if err := r.proposeRevoke(ctx, c, revocationOf(issued)); err != nil {
				return err
			}
			revokedAny = true
		}
	}
	return nil
}
