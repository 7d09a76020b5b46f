package methods

import (
	"cmp"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func deleteOutcome(r *audit.Record, resp *pb.DeleteRangeResponse) {
	r.Facts = append(r.Facts, audit.Fact{Name: "deleted", Value: resp.GetDeleted()})
}

func txnOutcome(r *audit.Record, resp *pb.TxnResponse) {
	r.Facts = append(r.Facts, audit.Fact{Name: "succeeded", Value: resp.GetSucceeded()})
}

func leaseGrantOutcome(r *audit.Record, resp *pb.LeaseGrantResponse) {
	r.Facts = append(r.Facts, audit.Fact{Name: "granted", Value: resp.GetID()})
}

func memberAddOutcome(r *audit.Record, resp *pb.MemberAddResponse) {
	r.Facts = append(r.Facts, audit.Fact{Name: "added", Value: hexID(resp.GetMember().GetID())})
}

func revokeJoinTokenOutcome(r *audit.Record, resp *conclavepb.RevokeJoinTokenResponse) {
	holder := cmp.Or(resp.GetToken().GetUser(), resp.GetToken().GetName())
	r.Facts = append(r.Facts, facts("holder", holder)...)
}

// revokeOutcome adds the holder of a certificate that the request names only by its serial number.
func revokeOutcome(r *audit.Record, resp *conclavepb.RevokeResponse) {
	if slices.ContainsFunc(r.Facts, func(f audit.Fact) bool { return f.Name == "holder" }) {
		return
	}

	for _, cert := range resp.GetCertificates() {
		if slices.Contains(r.Facts, audit.Fact{Name: "serial", Value: cert.GetSerial()}) {
			r.Facts = append(r.Facts, facts("holder", cert.GetSubject())...)
		}
	}
}

// retireCAOutcome records whether the CAs were retired. That needs no confirmation if no certificate depends on them.
func retireCAOutcome(r *audit.Record, resp *conclavepb.RetireCAResponse) {
	confirmed := slices.Contains(r.Facts, audit.Fact{Name: "confirmed", Value: true})
	retired := confirmed || len(resp.GetCertificates()) == 0
	r.Facts = append(r.Facts, dryRun(!retired))
}

// evictOutcome tells an eviction from its repetition, which only revokes the certificates that remain.
func evictOutcome(r *audit.Record, resp *conclavepb.EvictResponse) {
	r.Facts = append(r.Facts, facts("already_evicted", resp.GetAlreadyEvicted())...)
	if slices.Contains(r.Facts, dryRun(false)) {
		r.Facts = append(r.Facts, audit.Fact{Name: "revoked", Value: len(resp.GetRevoked())})
	}
}
