package ledger

import (
	"errors"
	"fmt"
	"testing"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// A member whose clock is ahead must not make the others forget a revocation.
func TestRevoke_survivesAClockThatIsAhead(t *testing.T) {
	f := open(t)
	f.apply(Create(generation(1, "x")))
	f.apply(Revoke(&pb.Revoke{Certificate: &pb.Revoked{Serial: []byte("a1"), NotAfter: 9000}}, 1000))
	f.apply(Record(nil, 9000+2*grace))
	if f.commit().Status([]byte("a1"), "alice") != Revoked {
		t.Fatal("the revocation was dropped")
	}

	for n := range keptRevoked {
		f.l.markRevoked(fmt.Append(nil, n), 9001, 1000, false)
	}
	f.apply(Record(nil, 9000+2*grace))
	if v := f.commit(); len(v.Revoked()) != keptRevoked || v.Revoked()["a1"] != nil {
		t.Errorf("%d revocations are kept, want the latest %d", len(v.Revoked()), keptRevoked)
	}
}

// A restore deletes the records of members, including the fact that one was evicted.
func TestForgetMembers_keepsEvictedCertificatesRevoked(t *testing.T) {
	f := open(t)
	f.apply(Create(generation(1, "x")))
	peer := certOf("m7", "p7")
	evicted := member(7, "p7")
	peer.Profile = "peer"
	peer.Member = 7
	evicted.Evicted = true
	f.apply(Certify(member(7, "p7"), []*pb.Issued{peer}, 1000))
	f.l.mutableMembers()[7], f.l.changes.members[7] = evicted, evicted
	f.commit()

	if err := f.db.Update(ForgetMembers); err != nil {
		t.Fatal(err)
	}
	if f.load().View().Status([]byte("p7"), "") != Revoked {
		t.Error("the certificate of the evicted member is valid again")
	}
}

func TestKeepHostKeys_outlastsForgetMembers(t *testing.T) {
	f := open(t)
	f.apply(Create(generation(1, "x")))
	peer := certOf("m7", "p7")
	m := member(7, "p7")
	peer.Profile = "peer"
	peer.Member = 7
	m.HostKey = "age1seven"
	f.apply(Certify(m, []*pb.Issued{peer}, 1000))
	f.commit()

	if err := errors.Join(f.db.Update(KeepHostKeys), f.db.Update(ForgetMembers)); err != nil {
		t.Fatal(err)
	}
	if host, _ := HostOf(f.load().View().Record([]byte("p7"))); host.GetMember() != 7 || host.GetKey() != "age1seven" {
		t.Errorf("got host %v", host)
	}
}
