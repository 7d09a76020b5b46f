package methods

import (
	"fmt"
	"testing"

	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func TestLookup_unknownMethod(t *testing.T) {
	m := Lookup("/a.B/New")
	if level := m.AuditLevel(nil); level != audit.Writes {
		t.Errorf("recorded from level %s, want writes", level)
	}
	if m.ServedIn(Starting|Damaged|Learner|Replica, nil) {
		t.Error("served by a member that is not a healthy voter")
	}
}

func TestMethod_recordedFacts(t *testing.T) {
	one := []*conclavepb.CertificateRecord{{}}
	for _, c := range []struct {
		method    string
		req, resp any
		want      string
	}{
		{"PKI/RetireCA", &conclavepb.RetireCARequest{}, &conclavepb.RetireCAResponse{Certificates: one}, "[{dry_run true}]"},
		{"PKI/RetireCA", &conclavepb.RetireCARequest{}, &conclavepb.RetireCAResponse{}, "[{dry_run false}]"},
		{
			"PKI/RetireCA", &conclavepb.RetireCARequest{Confirmed: true}, &conclavepb.RetireCAResponse{Certificates: one},
			"[{confirmed true} {dry_run false}]",
		},
		{"PKI/Evict", &conclavepb.EvictRequest{Member: 31}, &conclavepb.EvictResponse{Revoked: one}, "[{id 1f} {dry_run true}]"},
		{
			"PKI/Evict", &conclavepb.EvictRequest{Member: 31, Confirmed: true}, &conclavepb.EvictResponse{Revoked: one},
			"[{id 1f} {dry_run false} {revoked 1}]",
		},
		{"PKI/SetRecoveryKey", &conclavepb.SetRecoveryKeyRequest{Recipient: "age1abc"}, nil, "[{recipient age1abc}]"},
		{"PKI/SetRecoveryKey", &conclavepb.SetRecoveryKeyRequest{Recipient: "AGE-SECRET-KEY-1A"}, nil, "[{recipient omitted}]"},
		{"PKI/SetRecoveryKey", &conclavepb.SetRecoveryKeyRequest{Recipient: "age1abc\nAGE-SECRET-KEY-1A"}, nil, "[{recipient omitted}]"},
	} {
		m := LookupShort(c.method)
		r := audit.Record{Target: m.Target(c.req)}
		m.AddOutcome(&r, c.resp)
		if got := fmt.Sprint(r.Facts); got != c.want {
			t.Errorf("%s {%v}: %s, want %s", c.method, c.req, got, c.want)
		}
	}
}
