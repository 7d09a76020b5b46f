package ledger

import (
	"testing"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func TestShare_severalCallers(t *testing.T) {
	f := openAtLevel(t, trimmingLevel)
	for _, user := range []string{"a", "b", "c", "d", "e"} {
		f.mustRenew(user, 1000)
		f.fill(user, nearlyFullForLogins/5, 9000)
	}
	wantRejected(t, f.renew("e", 1001), "nearly full")
	f.fill("replicas", 200, 9000)
	f.fill("replicas", 2000, 900)
	f.mustRenew("replicas", 1001)
	f.login("web", "pod/1")
}

// A user with a password can request more certificates after each revocation.
func TestShare_countsRevoked(t *testing.T) {
	f := openAtLevel(t, trimmingLevel)
	for round := range int64(3) {
		f.mustRenew("app", 1000+round)
		f.fill("app", 9999, 9000+round)
		f.apply(Revoke(&pb.Revoke{User: "app"}, 1000+round))
	}
	wantRejected(t, f.renew("app", 1003), "including revoked ones")
	f.mustRenew("other", 1003)
}
