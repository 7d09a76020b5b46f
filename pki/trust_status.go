package pki

import (
	"context"
	"slices"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/internal/wording"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// Trust returns the state of the CAs, the cluster secret and the members' host keys.
func (i *Issuer) Trust(context.Context, *pb.TrustRequest) (*pb.TrustResponse, error) {
	cluster := i.r.cluster.Load()
	if cluster == nil {
		return nil, errJustFormed
	}

	view := (*cluster).Ledger()
	status := i.r.trustStatus(view)
	status.OldCertificates = oldCertificates(view, i.r.o.Now())
	return status, nil
}

// oldCertificates returns the certificates of clients and other servers that retiring the old CAs would invalidate.
func oldCertificates(view *ledger.View, now time.Time) []*pb.CertificateRecord {
	newest, _ := view.Generation()
	return acceptedRecords(view, now, func(r *pb.Issued) bool {
		return r.GetGeneration() < newest.GetNumber() && r.GetProfile() != string(certificate.ProfilePeer) && r.GetMember() == 0
	})
}

func (r *Renewer) trustStatus(view *ledger.View) *pb.TrustResponse {
	trust := view.Trust()
	resp := new(pb.TrustResponse)
	validByGeneration := map[uint64]uint32{}
	for _, r := range acceptedRecords(view, r.o.Now(), func(r *pb.Issued) bool { return r.GetMember() == 0 }) {
		if !r.GetNameless() {
			validByGeneration[r.GetGeneration()]++
		}
	}

	generations, err := parseTrust(trust)
	if err != nil {
		return resp
	}
	for n, g := range trust.GetGenerations() {
		expiry := min(generations[n].peer.NotAfter.Unix(), generations[n].clientExpiry().Unix())
		ca := &pb.CAStatus{
			Generation: g.GetNumber(), Created: g.GetCreated(), NotAfter: expiry,
			Retired: g.GetRetired(), Distrusted: g.GetDistrusted(), Certificates: validByGeneration[g.GetNumber()],
		}
		if issuers := generations[n].issuers; len(issuers) > 0 {
			ca.Root = wording.Printable(issuers[len(issuers)-1].Subject.CommonName)
		}
		resp.Cas = append(resp.Cas, ca)
	}

	for _, m := range view.Members() {
		if r.o.Known(m.GetId()) && !m.GetEvicted() {
			// Operators remove other keys when they see a host key, so it must already open the vault.
			opensVault := hasRecipient(trust.GetVault().GetOpeners(), m.GetHostKey())
			resp.Members = append(resp.Members, &pb.MemberTrust{Id: m.GetId(), Generation: m.GetGeneration(), HostKey: opensVault})
		}
	}

	// Without an admission record, the original secret is in use. A record without a CA means that the secret was removed.
	if a := trust.GetAdmission(); a == nil {
		resp.Secret = trust.GetGenerations()[0].GetCreated()
	} else if len(a.GetCa()) > 0 {
		resp.Secret = a.GetSince()
	}
	for _, o := range trust.GetVault().GetOpeners() {
		if o.GetRecovery() > resp.GetRecoveryKey() {
			resp.RecoveryKey = o.GetRecovery()
			resp.RecoveryRecipient = o.GetRecipient()
		}
	}
	return resp
}

// acceptedRecords returns the certificates in the inventory that include selects and that are neither expired nor
// revoked. Those of deleted users are among them: they identify nobody, but can still connect.
func acceptedRecords(view *ledger.View, now time.Time, include func(*pb.Issued) bool) []*pb.CertificateRecord {
	return slices.DeleteFunc(records(view, include), func(r *pb.CertificateRecord) bool {
		invalid := r.GetNotAfter() <= now.Unix() || r.GetRevoked() != 0 || r.GetRejected() != ""
		return invalid || r.GetGeneration() == 0
	})
}
