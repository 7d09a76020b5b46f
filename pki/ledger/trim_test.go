package ledger

import (
	"fmt"
	"testing"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func openAtLevel(t *testing.T, level uint32) *fixture {
	f := openWithRules(t, ruleOf("web", 10))
	f.l.SetLevel(level)
	return f
}

// fill adds n certificates that a user requested for itself, without checking any limit.
func (f *fixture) fill(user string, n int, notAfter int64) {
	for k := range n {
		f.l.addIssued([]*pb.Issued{requestedBy(user, user, fmt.Sprint(user, "/", notAfter, "/", k), notAfter)})
	}
}

// renew requests a certificate for a minute, as a member does for a user without the role root.
func (f *fixture) renew(user string, now int64) error {
	if err := f.l.Current().CheckShare(user, now); err != nil {
		return err
	}
	cmd, err := RecordWithin([]*pb.Issued{requestedBy(user, user, fmt.Sprint(user, "@", now), now+60)}, nil, 10000, now)
	if err == nil {
		_, err = f.l.Apply(cmd)
	}
	return err
}

func (f *fixture) mustRenew(user string, now int64) {
	f.t.Helper()
	if err := f.renew(user, now); err != nil {
		f.t.Fatalf("renewal of %s at %d: %v", user, now, err)
	}
}

// An application gets more short-lived certificates in an hour than the inventory holds.
func TestTrim_shortCertificatesStopNobody(t *testing.T) {
	t.Parallel()
	f := openAtLevel(t, trimmingLevel)
	f.fill("quiet", 1, 900)
	f.fill("app", 1, 90_000)

	for now := int64(1000); now < 2400; now += 100 {
		f.fill("app", 5000, now+60)
		f.mustRenew("app", now)
		if n := f.l.Current().issued.len(); n > trimThreshold {
			t.Fatalf("%d records at %d", n, now)
		}
	}

	f.login("web", "pod/1")
	f.mustRenew("other", 2400)
	for _, serial := range []string{"quiet/900/0", "app/90000/0", "app/2360/0"} {
		if f.l.Current().Record([]byte(serial)) == nil {
			t.Errorf("%s was dropped", serial)
		}
	}
}

func TestTrim_keepsEverything(t *testing.T) {
	for name, c := range map[string]struct {
		level          uint32
		valid, expired int
	}{
		"at the previous level": {trimmingLevel - 1, 0, trimThreshold},
		"in a small inventory":  {trimmingLevel, 0, trimThreshold - 1},
		"if few have expired":   {trimmingLevel, trimThreshold, keptExpired - 1},
	} {
		f := openAtLevel(t, c.level)
		f.fill("other", c.valid, 9000)
		f.fill("app", c.expired, 900)
		f.mustRenew("app", 1000)
		if got, want := f.l.Current().issued.len(), c.valid+c.expired+1; got != want {
			t.Errorf("%s: %d records, want %d", name, got, want)
		}
	}
}

// The clock of the member that trims may be ahead, so no dropped certificate may become valid again.
func TestTrim_revokedStaysRevoked(t *testing.T) {
	t.Parallel()
	f := openAtLevel(t, trimmingLevel)
	f.fill("app", 2, 1100)
	f.fill("app", trimThreshold, 1200)

	f.apply(Revoke(&pb.Revoke{Certificate: &pb.Revoked{Serial: []byte("app/1100/0"), NotAfter: 1100}}, 1000))
	f.l.DeleteUser("app")
	f.mustRenew("other", 2000)

	v := f.l.Current()
	for serial, want := range map[string]Status{"app/1100/0": Revoked, "app/1100/1": UserDeleted} {
		if got := v.Status([]byte(serial), "app"); got != want || v.Record([]byte(serial)) != nil {
			t.Errorf("%s has status %d, want %d and no record", serial, got, want)
		}
	}
	if len(v.revoked) > v.issued.len() {
		t.Errorf("%d revocations for %d records", len(v.revoked), v.issued.len())
	}

	f.apply(Revoke(&pb.Revoke{User: "app"}, 1000))
	if got := f.l.Current().Status([]byte("app/1100/1"), "app"); got != Revoked {
		t.Errorf("a dropped certificate has status %d after its user was revoked", got)
	}
}

// Flooding the inventory does not hide who obtained a certificate, and all members drop the same records.
func TestTrim_keepsLineage(t *testing.T) {
	t.Parallel()
	stolen := &pb.Host{Member: 7}
	other := &pb.Host{Member: 8}

	flood := func() *fixture {
		f := openAtLevel(t, trimmingLevel)
		var parent []byte
		for _, i := range []*pb.Issued{
			requestedBy(ByOffline, "ci", "offline", 100), requestedBy("ci", "app", "obtained", 200),
			requestedBy("app", "app", "first", 300), requestedBy("app", "app", "second", 400), requestedBy("app", "app", "valid", 9000),
		} {
			i.Origin = &pb.Origin{Host: other, Parent: parent}
			if parent == nil {
				i.Origin = &pb.Origin{Host: stolen, Offline: true}
			}
			f.apply(Record([]*pb.Issued{i}, 1))
			parent = i.GetSerial()
		}
		f.commit()

		f.fill("ci", trimThreshold/2, 900)
		f.fill("app", trimThreshold/2, 900)
		f.mustRenew("app", 1000)
		return f
	}

	v := flood().commit()
	if parent := v.Record([]byte("valid")).GetOrigin().GetParent(); string(parent) != "obtained" {
		t.Errorf("the parent is %q", parent)
	}
	if v.Exposed(&pb.Eviction{Host: stolen})["valid"] != FromHost {
		t.Error("an eviction spares the certificate")
	}

	if flood().l.Current().Digest() != v.Digest() {
		t.Error("the same commands have different results")
	}
}
