package ledger

import (
	"testing"

	"github.com/conclave-kv/conclave/internal/base/feature"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func TestShare_untrimmedInventory(t *testing.T) {
	t.Parallel()
	f := openAtLevel(t, feature.InventoryTrimming-1)
	f.fill("other", 3000, 9000)
	f.fill("app", nearlyFullForLogins-3001, 900)
	f.mustRenew("app", 1000)
	wantRejected(t, f.renew("app", 1001), "upgrade finish")
	f.mustRenew("other", 1001)
	f.login("web", "pod/1")
	if err := f.l.current().CheckShare("app", feature.InventoryTrimming-1, 1000+grace); err != nil {
		t.Errorf("a day later: %v", err)
	}

	f.change(&pb.LoginRuleChange{Remove: "web"})
	f.mustRenew("app", 1002)
	f.fill("app", maxIssued-nearlyFullForLogins, 901)
	wantRejected(t, f.renew("app", 1003), "upgrade finish")
	f.l.SetLevel(feature.InventoryTrimming)
	f.mustRenew("app", 1003)
}

func TestShare_severalCallers(t *testing.T) {
	f := openAtLevel(t, feature.InventoryTrimming)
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
	f := openAtLevel(t, feature.InventoryTrimming)
	for round := range int64(3) {
		f.mustRenew("app", 1000+round)
		f.fill("app", 9999, 9000+round)
		f.apply(Revoke(&pb.Revoke{User: "app"}, 1000+round))
	}
	wantRejected(t, f.renew("app", 1003), "including revoked ones")
	f.mustRenew("other", 1003)
}
