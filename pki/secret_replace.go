package pki

import (
	"context"
	"fmt"
	"slices"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/vault"
)

// RotateSecret replaces the cluster secret. From then on the old one admits no host, and does not
// decrypt the CA keys, except in older copies of a member's data.
func (i *Issuer) RotateSecret(ctx context.Context, _ *pb.RotateSecretRequest) (*pb.RotateSecretResponse, error) {
	resp := new(pb.RotateSecretResponse)
	c, err := i.change(ctx, func(d *trustDraft) error {
		now := i.r.o.Now()
		secret, err := vault.NewSecretOf(i.r.trustDomain, now)
		if err != nil {
			return err
		}

		current, err := openAuthorities(d.trust, d.keys)
		if err != nil {
			return err
		}
		cross, err := secret.Admission().Cross(current.peer, now)
		if err != nil {
			return fmt.Errorf("cross-sign the peer CA: %w", err)
		}

		if d.keys.Secret, err = secret.Encode(); err != nil {
			return err
		}
		d.change.PeerCaCross = cross.Raw
		d.change.Admission = &pb.Admission{Ca: secret.Admission().Certificate().Raw, Since: now.Unix()}
		resp.Secret = d.keys.GetSecret()
		return nil
	})
	if err != nil {
		return nil, err
	}

	// Report the members without a host key, which still depend on the cluster secret.
	for _, m := range i.r.trustStatus(c.Ledger()).GetMembers() {
		if !m.GetHostKey() {
			resp.Members = append(resp.Members, m.GetId())
		}
	}

	i.r.o.Log.Info().Msg("rotated the cluster secret; the previous one no longer admits hosts")
	return resp, nil
}

// ForgetSecret leaves the cluster without a secret. Hosts then join with tokens.
func (i *Issuer) ForgetSecret(ctx context.Context, _ *pb.ForgetSecretRequest) (*pb.TrustResponse, error) {
	c, err := i.change(ctx, func(d *trustDraft) error {
		if err := i.r.requireHostKeys(d, 0); err != nil {
			return err
		}
		i.r.closeAdmission(d)
		return nil
	})
	if err != nil {
		return nil, err
	}
	i.r.o.Log.Info().Msg("removed the cluster secret; new hosts need a join token")
	return i.r.trustStatus(c.Ledger()), nil
}

// closeAdmission removes the cluster secret from the draft, so that no secret admits a host.
func (r *Renewer) closeAdmission(d *trustDraft) {
	d.keys.Secret = nil
	d.change.Admission = &pb.Admission{Since: r.o.Now().Unix()}
}

// requireHostKeys returns an error if any member other than exceptID has no host key, and so depends on the
// cluster secret.
func (r *Renewer) requireHostKeys(d *trustDraft, exceptID uint64) error {
	for _, m := range d.view.Members() {
		remains := m.GetId() != exceptID && r.o.Known(m.GetId()) && !m.GetEvicted()
		if remains && m.GetHostKey() == "" {
			return fmt.Errorf("%w: member %x has no host key, and could not renew its certificates without the cluster secret: see --host-key-file, and conclave cert ca status", certificate.ErrRequest, m.GetId())
		}
	}
	return nil
}

// SetRecoveryKey lets a recovery key decrypt the CA keys, and replaces any earlier one. An empty Recipient
// only removes the earlier one.
func (i *Issuer) SetRecoveryKey(ctx context.Context, req *pb.SetRecoveryKeyRequest) (*pb.TrustResponse, error) {
	if req.GetRecipient() != "" && !vault.IsRecipient(req.GetRecipient()) {
		return nil, fmt.Errorf("%w: %q is no public key (age1...)", certificate.ErrRequest, req.GetRecipient())
	}

	c, err := i.change(ctx, func(d *trustDraft) error {
		if d.view.KeyEvicted(req.GetRecipient()) {
			return fmt.Errorf("%w: %s is the key of an evicted host: generate another with conclave recovery-key new", certificate.ErrRequest, req.GetRecipient())
		}

		d.openers = slices.DeleteFunc(i.r.openers(d.trust, d.keys, d.view), func(o *pb.Opener) bool { return o.GetRecovery() != 0 })
		if req.GetRecipient() != "" {
			d.openers = append(d.openers, &pb.Opener{Recipient: req.GetRecipient(), Recovery: i.r.o.Now().Unix()})
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return i.r.trustStatus(c.Ledger()), nil
}
