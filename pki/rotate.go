package pki

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/internal/base/problem"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/calendar"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/internal/wording"
	"github.com/conclave-kv/conclave/pki/vault"
)

// change proposes a change of trust for a caller of the service.
func (i *Issuer) change(ctx context.Context, edit func(*trustDraft) error) (Cluster, error) {
	cluster := i.r.cluster.Load()
	if cluster == nil {
		return nil, errJustFormed
	}
	return *cluster, i.r.changeTrust(ctx, *cluster, edit)
}

// RotateCA gives the cluster new CAs. The request may contain the client CA. Members get certificates of the
// new CAs at once. They present those of the old CA to clients until it is retired, because clients may trust
// no other. Errors: those of changeTrust, and ErrRequest.
func (i *Issuer) RotateCA(ctx context.Context, req *pb.RotateCARequest) (*pb.TrustResponse, error) {
	var warnings []string
	c, err := i.change(ctx, func(d *trustDraft) (err error) {
		var client *certificate.Authority
		if req.GetClientCa() != nil {
			if client, err = i.r.checkOwnCA(req.GetClientCa(), d.trust); err != nil {
				return fmt.Errorf("%w: --ca-dir: %w", certificate.ErrRequest, err)
			}
			warnings = caWarnings(client, i.r.o.Now())
		}
		return i.r.nextCAs(d, client)
	})
	if err != nil {
		return nil, err
	}

	status := i.r.trustStatus(c.Ledger())
	status.Warnings = warnings
	i.r.o.Log.Info().Uint64("generation", uint64(len(status.GetCas()))).Msg("rotated the CAs of the cluster")
	return status, nil
}

// nextCAs adds a new generation to the draft. If client is nil, it creates the client CA too.
func (r *Renewer) nextCAs(d *trustDraft, client *certificate.Authority) error {
	current, err := openAuthorities(d.trust, d.keys)
	if err != nil {
		return err
	}

	number := uint64(len(d.trust.GetGenerations())) + 1
	now := r.o.Now()
	// The new CAs are valid at least from the same time as the old ones, since this host's clock may be
	// ahead of the others.
	notBefore := calendar.Begins(now, certificate.CALifetime)
	if old := current.peer.Certificate().NotBefore; old.Before(notBefore) {
		notBefore = old
	}
	peer, err := vault.NewClusterCA(vault.SealPeerCA, r.trustDomain, number, now, notBefore)
	if err != nil {
		return err
	}
	if client == nil {
		if client, err = vault.NewClusterCA(vault.SealClientCA, r.trustDomain, number, now, notBefore); err != nil {
			return err
		}
	}

	successor, err := current.peer.Cross(peer, now)
	if err != nil {
		return fmt.Errorf("cross-sign the peer CA: %w", err)
	}
	g := &pb.Generation{
		Number: number, TrustDomain: r.trustDomain, Created: now.Unix(),
		PeerCa: peer.Certificate().Raw, ClientCa: client.Certificate().Raw, PeerCaSuccessor: successor.Raw,
		ClientCaIssuers: rawOf(client.Issuers()),
	}

	if g.PeerCaCross, err = crossBySecret(d.keys.GetSecret(), peer, now); err != nil {
		return err
	}

	keys := &pb.GenerationKeys{Number: number}
	if keys.PeerKey, err = peer.KeyDER(); err != nil {
		return err
	}
	if keys.ClientKey, err = client.KeyDER(); err != nil {
		return err
	}

	d.keys.Generations = append(d.keys.Generations, keys)
	d.change.Generation = g
	return nil
}

// crossBySecret cross-signs a peer CA, so that a host with only the cluster secret can verify it. It returns nil
// if there is no secret, or if it has expired and so admits no host.
func crossBySecret(secret []byte, peer *certificate.Authority, now time.Time) ([]byte, error) {
	if len(secret) == 0 {
		return nil, nil
	}
	s, err := vault.ParseSecret(secret)
	if err != nil {
		return nil, err
	}
	if !now.Before(s.Admission().Certificate().NotAfter) {
		return nil, nil
	}

	cross, err := s.Admission().Cross(peer, now)
	if err != nil {
		return nil, fmt.Errorf("cross-sign the peer CA: %w", err)
	}
	return cross.Raw, nil
}

// RetireCA makes all CAs but the newest invalid, and with them their certificates. Without
// Confirmed, the request only lists these certificates if there are any.
func (i *Issuer) RetireCA(ctx context.Context, req *pb.RetireCARequest) (*pb.RetireCAResponse, error) {
	resp := new(pb.RetireCAResponse)
	c, err := i.change(ctx, func(d *trustDraft) error {
		newest := uint64(len(d.trust.GetGenerations()))
		// Generations are numbered from 1, so index newest-2 is the previous generation.
		if newest == 1 || d.trust.GetGenerations()[newest-2].GetRetired() != 0 {
			err := fmt.Errorf("%w: there is one generation of CAs, and nothing to retire; make new ones first (conclave cert ca rotate)", certificate.ErrRequest)
			return problem.NothingToRetire.Mark(err)
		}

		if err := checkNewestValid(d.trust, i.r.o.Now()); err != nil {
			return err
		}

		resp.Certificates = oldCertificates(d.view, i.r.o.Now())
		if len(resp.Certificates) > 0 && !req.GetConfirmed() {
			return errUnconfirmed
		}

		d.change.Retire = newest - 1
		d.keys.Generations = slices.DeleteFunc(d.keys.Generations, func(k *pb.GenerationKeys) bool { return k.GetNumber() < newest })
		return nil
	})
	if err != nil && err != errUnconfirmed { //nolint:errorlint // it is returned as it is
		return nil, err
	}

	resp.Trust = i.r.trustStatus(c.Ledger())
	return resp, nil
}

// checkNewestValid returns an error if retiring the old CAs would leave no valid client CA.
func checkNewestValid(t *pb.Trust, now time.Time) error {
	known, err := parseTrust(t)
	if err != nil {
		return err
	}
	if ca := calendarOf(known).Newest(); !ca.ValidAt(now) {
		return fmt.Errorf("%w: CA %d is valid only from %s to %s, so retiring the others would lock out every client: rotate first (conclave cert ca rotate)",
			certificate.ErrRequest, ca.Generation, wording.Time(ca.NotBefore), wording.Time(ca.NotAfter))
	}
	return nil
}

// errUnconfirmed ends a request that was not confirmed, and only lists the consequences.
var errUnconfirmed = fmt.Errorf("%w: not confirmed", certificate.ErrRequest)
