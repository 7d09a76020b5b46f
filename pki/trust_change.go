package pki

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/pki/vault"
)

// resealDelay is how long the other members wait for the leader to reseal the CA keys. Then one of them
// does it, since the leader may be unable to decrypt them.
const resealDelay = 5 * time.Second

// maintainVault reseals the CA keys if the set of keys that should decrypt them has changed. The leader
// does it, or another member if the leader does not.
func (r *Renewer) maintainVault(ctx context.Context, c Cluster, view *ledger.View) error {
	ring := r.ring.Load()
	if ring.keys == nil || vault.SameOpeners(ring.trust.GetVault().GetOpeners(), r.resealOpeners(ring.trust, ring.keys, view)) {
		r.resealNeededSince = time.Time{}
		return nil
	}

	if r.resealNeededSince.IsZero() {
		r.resealNeededSince = time.Now()
	}
	if !c.IsLeader() && time.Since(r.resealNeededSince) < resealDelay {
		return nil
	}

	err := r.changeTrust(ctx, c, func(d *trustDraft) error {
		d.openers = r.resealOpeners(d.trust, d.keys, d.view)
		return nil
	})
	if errors.Is(err, ledger.ErrConflict) {
		return nil // another member made the same change
	}
	return err
}

// openers returns the keys that should open the vault: the host keys of all members, the cluster
// secret if there is one, and the recovery key if there is one.
func (r *Renewer) openers(t *pb.Trust, keys *pb.VaultKeys, view *ledger.View) []*pb.Opener {
	var list []*pb.Opener
	for _, m := range view.Members() {
		if m.GetHostKey() != "" && r.o.Known(m.GetId()) && !view.KeyEvicted(m.GetHostKey()) {
			list = append(list, &pb.Opener{Recipient: m.GetHostKey(), Member: m.GetId()})
		}
	}
	if len(keys.GetSecret()) > 0 {
		sum := sha256.Sum256(keys.GetSecret())
		list = append(list, &pb.Opener{Recipient: hex.EncodeToString(sum[:8]), Secret: true})
	}
	for _, o := range t.GetVault().GetOpeners() {
		if o.GetRecovery() != 0 {
			list = append(list, o)
		}
	}
	return list
}

// resealOpeners returns the openers for a vault whose content does not change. After a restore, the
// members record their host keys again one by one. Until all have, an unrecorded key of the vault may
// belong to one of them, so it is kept. It decrypts the same content in the backup anyway.
func (r *Renewer) resealOpeners(t *pb.Trust, keys *pb.VaultKeys, view *ledger.View) []*pb.Opener {
	list := r.openers(t, keys, view)
	unrecorded := func(id uint64) bool {
		m, _ := view.Certified(id)
		return m.GetHostKey() == ""
	}
	if !slices.ContainsFunc(r.clusterMembers().GetMembers(), func(m *pb.ClusterMember) bool { return unrecorded(m.GetId()) }) {
		return list
	}
	for _, o := range t.GetVault().GetOpeners() {
		if o.GetMember() != 0 && unrecorded(o.GetMember()) && !hasRecipient(list, o.GetRecipient()) {
			list = append(list, o)
		}
	}
	return list
}

func hasRecipient(openers []*pb.Opener, recipient string) bool {
	return slices.ContainsFunc(openers, func(o *pb.Opener) bool { return o.GetRecipient() == recipient })
}

// trustDraft is a change of trust before it is proposed.
type trustDraft struct {
	trust   *pb.Trust     // the current state
	keys    *pb.VaultKeys // to be changed freely
	change  *pb.ChangeTrust
	openers []*pb.Opener
	view    *ledger.View
}

// maxChangeAttempts bounds the attempts at a change that conflicts with concurrent ones.
const maxChangeAttempts = 10

// changeTrust proposes the change that edit makes. It may call edit several times, each time with
// the present state. Errors: those of edit and of the proposal, ErrNoIssuer.
func (r *Renewer) changeTrust(ctx context.Context, c Cluster, edit func(*trustDraft) error) error {
	var err error
	for range maxChangeAttempts {
		view := c.Ledger()
		if err = r.changeOnce(ctx, c, view, edit); !errors.Is(err, ledger.ErrConflict) {
			return err
		}
		awaitLedger(ctx, c, view, time.Second)
	}
	return err
}

func (r *Renewer) changeOnce(ctx context.Context, c Cluster, view *ledger.View, edit func(*trustDraft) error) error {
	t := view.Trust()
	if t == nil {
		return fmt.Errorf("%w: the cluster has just formed", ErrNoIssuer)
	}

	keys, err := r.keychain().Open(t)
	if errors.Is(err, vault.ErrLocked) {
		return fmt.Errorf("%w: %w on this member; ask another one (--endpoints)", ErrNoIssuer, err)
	}
	if err != nil {
		return err
	}

	d := &trustDraft{trust: t, keys: keys, change: new(pb.ChangeTrust), view: view}
	if t.GetAdmission() == nil {
		s, err := vault.ParseSecret(keys.GetSecret())
		if err != nil {
			return err
		}
		d.change.Admission = &pb.Admission{Ca: s.Admission().Certificate().Raw, Since: r.o.Now().Unix()}
	}

	if err := edit(d); err != nil {
		return err
	}

	if d.openers == nil {
		d.openers = r.openers(t, keys, view)
	}
	if len(d.openers) == 0 {
		return fmt.Errorf("%w: no member has registered a host key yet: after a restore, start all founding members first", certificate.ErrRequest)
	}
	if d.change.Vault, err = vault.Seal(t.GetVault().GetNumber()+1, keys, d.openers); err != nil {
		return err
	}

	cmd, err := ledger.Change(d.change, r.o.Now().Unix())
	if err != nil {
		return err
	}
	return proposeChange(ctx, c, cmd)
}

// An unconfirmedError is the error of a proposal that may be committed all the same, such as a timeout.
type unconfirmedError struct{ error }

func (e unconfirmedError) Unwrap() error { return e.error }

func proposeChange(ctx context.Context, c Cluster, cmd []byte) error {
	err := propose(ctx, c, cmd)
	if err == nil {
		return nil
	}

	err = fmt.Errorf("change the cluster's CAs or their keys: %w", err)
	if errors.Is(err, ledger.ErrRejected) || errors.Is(err, ledger.ErrConflict) {
		return err
	}
	return unconfirmedError{err}
}
