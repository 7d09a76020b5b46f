package restore

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// threeSegments has the key a in a snapshot at second 10, and b, c and d in segments at 20, 30 and 40.
func threeSegments(t *testing.T) (s *source, snapshot string) {
	s = newSource(t)
	s.put(5, "a")
	s.apply(5, fsm.KindUserAdd, &pb.AuthUserAddRequest{Name: "alice"})
	s.ship()
	snapshot = s.snapshot(10)
	s.segments = nil
	for i, key := range []string{"b", "c", "d"} {
		s.put(20+10*i, key)
		if key == "d" {
			s.apply(40, fsm.KindUserDelete, &pb.AuthUserDeleteRequest{Name: "alice"})
		}
		s.ship()
	}
	return s, snapshot
}

func TestBuild_atEachTime(t *testing.T) {
	s, _ := threeSegments(t)
	for second, want := range map[int]string{10: "a", 19: "a", 20: "ab", 39: "abc", 40: "abcd", 0: "abcd"} {
		keys, r, err := s.restore(second)
		must(t, err)
		if first := r.At.Revision + int64(r.Bump); keys != want || first != 5+Margin || r.Unknown != "" {
			t.Errorf("second %d: keys %q, first revision %d, unknown %q; want %q", second, keys, first, r.Unknown, want)
		}
		if slices.Contains(r.Revoked, `user "alice" stays deleted`) != (want != "abcd") {
			t.Errorf("second %d: kept %q", second, r.Revoked)
		}
	}
}

func TestBuild_badInput(t *testing.T) {
	truncate := func(t *testing.T, path string) { must(t, os.Truncate(path, 100)) }
	const lastIsB = "last restorable point is 2023-11-14T22:13:40Z (revision 3)"
	const lastIsD = "last restorable point is 2023-11-14T22:14:00Z (revision 5)"

	for name, c := range map[string]struct {
		harm   func(t *testing.T, s *source, snapshot string)
		second int
		want   string
	}{
		"missing segment":          {func(t *testing.T, s *source, _ string) { must(t, os.Remove(s.segments[1])) }, 0, lastIsB},
		"truncated segment":        {func(t *testing.T, s *source, _ string) { truncate(t, s.segments[1]) }, 0, lastIsB},
		"damage before the target": {func(t *testing.T, s *source, _ string) { truncate(t, s.segments[1]) }, 35, lastIsB},
		"reordered segments": {func(t *testing.T, s *source, _ string) {
			must(t, os.Rename(s.segments[1], s.key+".swap"))
			must(t, os.Rename(s.segments[2], s.segments[1]))
			must(t, os.Rename(s.key+".swap", s.segments[2]))
		}, 0, lastIsB},
		"foreign segment": {func(t *testing.T, s *source, _ string) {
			other, _ := threeSegments(t)
			other.writer.Incarnation = incarnation("b")
			other.put(30, "x")
			other.ship()
			must(t, os.Rename(other.segments[3], s.segments[1]))
		}, 0, lastIsB},
		"wrong revision": {func(t *testing.T, s *source, _ string) {
			s.put(50, "e")
			s.pending[0].Type = 1 // a no-op
			s.ship()
		}, 0, lastIsD},
		"wrong key":         {func(t *testing.T, s *source, _ string) { s.key, _ = newKey(t) }, 0, "with the right key, the " + lastIsD},
		"no key":            {func(_ *testing.T, s *source, _ string) { s.key = "" }, 0, "no private key"},
		"damaged snapshot":  {func(t *testing.T, _ *source, snapshot string) { truncate(t, snapshot) }, 0, "no earlier restorable point"},
		"before the window": {func(*testing.T, *source, string) {}, 9, lastIsD},
		"after the window":  {func(*testing.T, *source, string) {}, 41, lastIsD},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, snapshot := threeSegments(t)
			c.harm(t, s, snapshot)
			if keys, _, err := s.restore(c.second); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Fatalf("restored %q, %v; want an error with %q", keys, err, c.want)
			}

			if c.want != lastIsB {
				return
			}
			if keys, r, err := s.restore(20); err != nil || keys != "ab" || r.Unknown == "" {
				t.Errorf("the last restorable point: %q, %v; later revocations unknown: %q", keys, err, r.Unknown)
			}
		})
	}
}

// A later snapshot has the revocations that a gap hides, and an earlier one replaces a damaged one.
func TestBuild_otherSnapshots(t *testing.T) {
	s, _ := threeSegments(t)
	second := s.snapshot(45)
	must(t, os.Rename(s.segments[1], s.key+".aside"))
	if keys, r, err := s.restore(20); err != nil || keys != "ab" || r.Unknown != "" || len(r.Revoked) != 1 {
		t.Errorf("before a gap: %q, %v, %+v", keys, err, r)
	}
	must(t, os.Rename(s.key+".aside", s.segments[1]))
	must(t, os.Truncate(second, 1000))
	if keys, r, err := s.restore(0); err != nil || keys != "abcd" || len(r.Skipped) != 1 {
		t.Errorf("with a damaged snapshot: %q, %v, %+v", keys, err, r)
	}
}

func TestBuild_snapshotAfterItsName(t *testing.T) {
	s := newSource(t)
	s.put(11, "a")
	s.snapshot(10)
	s.put(20, "b")
	s.ship()
	if keys, _, err := s.restore(10); err == nil || !strings.Contains(err.Error(), "22:13:31Z") {
		t.Errorf("restored %q, %v", keys, err)
	}
}

// The entry with the key c has the time of a leader whose clock was off by a year.
func TestBuild_wrongClock(t *testing.T) {
	for _, off := range []int{-365 * 86400, 365 * 86400} {
		s := newSource(t)
		s.snapshot(10)
		s.put(20, "b")
		s.put(30+off, "c")
		s.put(40, "d")
		s.put(50, "e")
		s.ship()
		for second, want := range map[int]string{25: "b", 45: "bcd"} {
			if keys, _, err := s.restore(second); err != nil || keys != want {
				t.Errorf("clock off by %d s, second %d: %q, %v; want %q", off, second, keys, err, want)
			}
		}
	}
}

func TestCursor_reportsEvents(t *testing.T) {
	s, _ := threeSegments(t)
	s.put(50, "c")
	s.ship()

	from := segment.Reader{Store: storeAt(t, s.dir), KeyFile: s.key}
	plan, err := Choose(t.Context(), Request{Stores: []branch.Store{{Store: from.Store}}, KeyFile: from.KeyFile})
	must(t, err)
	c, err := Open(t.Context(), from, plan.Window, segment.Target{}, filepath.Join(t.TempDir(), "db"))
	must(t, err)
	defer c.Close()

	var got []string
	must(t, c.Observe([]byte("c"), nil, func(when time.Time, e *mvccpb.Event) error {
		got = append(got, fmt.Sprint(when.Sub(at(0)), e.Kv.ModRevision, e.PrevKv.GetModRevision()))
		return nil
	}))

	must(t, c.Advance(t.Context(), segment.Target{Revision: 4}))
	if c.At.Revision != 4 {
		t.Errorf("stopped at %v", c.At)
	}

	must(t, c.Advance(t.Context(), segment.Target{}))
	if want := []string{"30s 4 0", "50s 6 4"}; !slices.Equal(got, want) {
		t.Errorf("events %q, want %q", got, want)
	}
}
