package ledger

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"go.etcd.io/bbolt"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// scan selects records without the index, and orders them by expiry and serial number.
func scan(v *View, match func(*pb.Issued) bool) (list []*pb.Issued) {
	for _, i := range v.issued.all() {
		if match(i) {
			list = append(list, i)
		}
	}
	slices.SortStableFunc(list, func(a, b *pb.Issued) int { return cmp.Compare(a.GetNotAfter(), b.GetNotAfter()) })
	return list
}

func checkGroups(t *testing.T, v *View, by string, now int64) {
	t.Helper()
	for g, inGroup := range map[group]func(*pb.Issued) bool{
		allRecords:     func(*pb.Issued) bool { return true },
		allLogins:      func(i *pb.Issued) bool { return i.GetLogin() != nil },
		loginsBy(by):   func(i *pb.Issued) bool { return i.GetLogin() != nil && i.GetBy() == by },
		requestsBy(by): func(i *pb.Issued) bool { return i.GetLogin() == nil && i.GetBy() == by },
	} {
		expired := scan(v, func(i *pb.Issued) bool { return inGroup(i) && i.GetNotAfter() < now })
		unexpired := scan(v, func(i *pb.Issued) bool { return inGroup(i) && i.GetNotAfter() >= now })
		if !slices.Equal(slices.Collect(v.issued.expired(g, now).Values()), expired) ||
			!slices.Equal(slices.Collect(v.issued.unexpired(g, now).Values()), unexpired) {
			t.Fatalf("group %s at %d differs from a scan", g, now)
		}
	}
}

// allowedByScan is checkQuotas for one certificate, without the index.
func allowedByScan(v *View, r *pb.RecordIssued, now int64) bool {
	valid := func(i *pb.Issued) bool {
		own := i.GetBy() == r.GetIssued()[0].GetBy() && i.GetMember() == 0
		return own && i.GetNotAfter() > now && v.revoked[string(i.GetSerial())] == nil
	}
	if r.GetMost() > 0 && len(scan(v, valid)) >= int(r.GetMost()) {
		return false
	}
	return len(r.GetWithin()) == 0 || slices.ContainsFunc(r.GetWithin(), func(q *pb.Quota) bool {
		covered := scan(v, func(i *pb.Issued) bool {
			return valid(i) && i.GetProfile() == q.GetProfile() && q.Covers(i.GetSubject())
		})
		return len(covered) < int(q.GetMax())
	})
}

func TestInventory_indexMatchesScan(t *testing.T) {
	t.Parallel()
	for _, level := range []uint32{originLevel - 1, trimmingLevel} {
		f := openAtLevel(t, level)
		s := newScript(uint64(level))
		for n := range 1500 {
			result := s.step(f)
			v := f.l.Current()
			r := s.request(v)
			checkGroups(t, v, r.GetIssued()[0].GetBy(), s.now)
			checkGroups(t, f.l.View(), r.GetIssued()[0].GetBy(), s.now-grace)
			if err := v.checkQuotas(r, s.now, rules{countRetired: true}); (err == nil) != allowedByScan(v, r, s.now) {
				t.Fatalf("after step %d (%s), a scan contradicts the result %v for %v", n, result, err, r)
			}

			// Reload the ledger every 100 steps, so that a rebuilt index is checked too.
			if n%100 != 99 {
				continue
			}
			f.commit()
			if n%200 == 199 { // a restore, and otherwise a restart
				if err := f.db.Update(func(tx *bbolt.Tx) error { return errors.Join(KeepHostKeys(tx), ForgetMembers(tx)) }); err != nil {
					t.Fatal(err)
				}
			}
			f.l = f.load()
			f.l.SetLevel(level)
		}
	}
}

func TestSameRevocations_matchesRevocations(t *testing.T) {
	t.Parallel()
	f := openAtLevel(t, trimmingLevel)
	s := newScript(1)
	unchanged := 0

	for n := range 1500 {
		before := f.l.View()
		s.step(f)
		after, _ := f.l.Freeze()
		if after == before || !after.SameRevocations(before) {
			continue
		}

		unchanged++
		oldUsers, oldSerials := before.Revocations()
		if users, serials := after.Revocations(); !slices.Equal(users, oldUsers) || !maps.Equal(serials, oldSerials) {
			t.Fatalf("step %d has changed the revocations", n)
		}
	}

	if generations := len(f.l.View().Generations()); unchanged < 100 || generations < 2 {
		t.Errorf("the script had only %d changes with the same revocations, and %d CAs", unchanged, generations)
	}
	if f.load().View().SameRevocations(f.load().View()) {
		t.Error("views of different ledgers match, so a received snapshot would go unnoticed")
	}
}

func TestRecord_doesNotCopyInventory(t *testing.T) {
	cost := func(records int) uint64 {
		f := openAtLevel(t, trimmingLevel)
		f.fill("app", records, 9000)
		return testkit.AllocatedBy(func() {
			for now := range int64(50) {
				f.l.Freeze()
				f.mustRenew("app", 1000+now)
			}
		})
	}
	if small, large := cost(200), cost(5000); large > 2*small {
		t.Errorf("%d bytes in a small inventory, and %d in a large one", small, large)
	}
}

// Recording a certificate uses only the index. The test modifies records without updating the index, which never happens
// otherwise, so that a scan of the records would change the result.
func TestRecord_doesNotReadInventory(t *testing.T) {
	t.Parallel()
	const now = 2 * grace
	f := openAtLevel(t, trimmingLevel)
	for n := range 4 {
		f.fill(fmt.Sprint("other-", n), maxUnexpired/4, now+100)
	}
	for _, i := range f.l.Current().Issued() {
		i.By = "app"
	}
	f.mustRenew("app", now)

	for _, i := range f.l.Current().Issued()[1:] {
		i.NotAfter = 1
	}
	f.fill("expired", 1, 1)
	f.mustRenew("app", now+1)
	if got, want := f.l.Current().issued.len(), maxUnexpired+2; got != want {
		t.Errorf("%d records after dropping an expired one, want %d", got, want)
	}
}
