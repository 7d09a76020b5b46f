package ledger

import (
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// A restore takes over later revocations, and never undoes one that the snapshot has.
func TestReplace_keepsRevocations(t *testing.T) {
	for name, revocation := range map[string]*pb.Revoke{
		"certificate": {Certificate: &pb.Revoked{Serial: []byte("offline"), NotAfter: 9000}},
		"user":        {User: "alice"},
	} {
		t.Run(name, func(t *testing.T) {
			earlier, later := open(t), open(t)
			for _, f := range []*fixture{earlier, later} {
				f.apply(Create(generation(1, "x")))
			}
			later.apply(Revoke(revocation, 1000))
			earlier.commit()
			later.commit()

			replace := func(restored, from *fixture) error {
				return from.db.View(func(newer *bbolt.Tx) error {
					return restored.db.Update(func(tx *bbolt.Tx) error { return Replace(tx, newer, 2000) })
				})
			}

			if err := replace(later, earlier); err == nil || !strings.Contains(err.Error(), "lacks the revocation of "+name) {
				t.Fatalf("replacing with an earlier ledger: %v", err)
			}

			if err := replace(earlier, later); err != nil {
				t.Fatal(err)
			}
			if got := earlier.load().View().Status([]byte("offline"), "alice"); got != Revoked {
				t.Errorf("status %v after replacing with a later ledger, want %v", got, Revoked)
			}
		})
	}
}

func TestRevokedIn(t *testing.T) {
	certificate := &pb.Revoke{Certificate: &pb.Revoked{Serial: []byte{0xab}, NotAfter: 9000}}
	isAlice := func(name string) bool { return name == "alice" }

	for name, c := range map[string]struct {
		revocation *pb.Revoke
		inBoth     bool
		now        int64
		want       string
	}{
		"certificate":  {revocation: certificate, want: "certificate ab"},
		"expired":      {revocation: certificate, now: 9000},
		"in both":      {revocation: certificate, inBoth: true},
		"user":         {revocation: &pb.Revoke{User: "alice"}, want: `the certificates of user "alice"`},
		"user in both": {revocation: &pb.Revoke{User: "alice"}, inBoth: true},
		"unknown user": {revocation: &pb.Revoke{User: "erin"}},
	} {
		backup, fork := open(t), open(t)
		for _, f := range []*fixture{backup, fork} {
			f.apply(Create(generation(1, "x")))
			if f == fork || c.inBoth {
				f.apply(Revoke(c.revocation, 1000))
			}
		}

		if got := strings.Join(backup.commit().RevokedIn(fork.commit(), c.now, isAlice, isAlice), ", "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
