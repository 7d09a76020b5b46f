package revert

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

var manyKeys = flag.Int("keys", 1000, "number of keys that TestRevert_resumes reverts")

// fixture is a cluster with a hook around each transaction.
type fixture struct {
	*Cluster
	t       *testing.T
	txnHook func(send func() error) error
	skipped map[string]Reason
}

func start(t *testing.T, configure func(int, *daemon.Config)) *fixture {
	members := testcluster.Start(t, 1, testcluster.Options{Configure: configure})
	f := &fixture{t: t, skipped: map[string]Reason{}}
	hook := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		send := func() error { return invoke(ctx, method, req, reply, cc, opts...) }
		if f.txnHook != nil && method == pb.KV_Txn_FullMethodName {
			return f.txnHook(send)
		}
		return send()
	}

	opts := client.Options{Endpoints: members.Endpoints(), Dialer: testcluster.Dialer(t), DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(hook)}}
	cl, err := opts.Connect()
	f.check(err)
	t.Cleanup(func() { cl.Close() })
	f.Cluster = &Cluster{Client: cl, Timeout: time.Minute}
	return f
}

func (f *fixture) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// set writes "key=value", or deletes "key", and returns the last revision.
func (f *fixture) set(changes string, opts ...clientv3.OpOption) int64 {
	f.t.Helper()
	for change := range strings.FieldsSeq(changes) {
		var err error
		if key, value, ok := strings.Cut(change, "="); ok {
			_, err = f.Client.Put(f.t.Context(), key, value, opts...)
		} else {
			_, err = f.Client.Delete(f.t.Context(), key, opts...)
		}
		f.check(err)
	}
	return f.revision()
}

func (f *fixture) revision() int64 {
	rev, err := f.Revision(f.t.Context(), Keys{Key: "any"})
	f.check(err)
	return rev
}

func (f *fixture) lease() clientv3.LeaseID {
	resp, err := f.Client.Grant(f.t.Context(), 3600)
	f.check(err)
	return resp.ID
}

func (f *fixture) revoke(id clientv3.LeaseID) {
	_, err := f.Client.Revoke(f.t.Context(), id)
	f.check(err)
}

// expect compares the keys with a prefix. A key with a lease ends in an asterisk.
func (f *fixture) expect(prefix, want string) {
	f.t.Helper()
	resp, err := f.Client.Get(f.t.Context(), prefix, clientv3.WithPrefix())
	f.check(err)
	var got []string
	for _, kv := range resp.Kvs {
		got = append(got, fmt.Sprintf("%s=%s%s", kv.Key, kv.Value, map[bool]string{true: "*"}[kv.Lease != 0]))
	}
	if text := strings.Join(got, " "); text != want {
		f.t.Errorf("the keys are %q, want %q", text, want)
	}
}

func (f *fixture) expectSkipped(want map[string]Reason) {
	f.t.Helper()
	if !maps.Equal(f.skipped, want) {
		f.t.Errorf("skipped %v, want %v", f.skipped, want)
	}
	clear(f.skipped)
}

func (f *fixture) plan(prefix string, target, preview int64, leases LeasePolicy) *Plan {
	f.t.Helper()
	keys := Prefix(prefix)
	p, err := f.Plan(f.t.Context(), Options{
		Keys: keys, Target: f.Scan(f.t.Context(), keys, target), Preview: preview, Current: f.revision(), Leases: leases,
		Report: func(c Change) error {
			if c.Skipped != "" {
				f.skipped[string(c.Key)] = c.Skipped
			}
			return nil
		},
	})
	f.check(err)
	f.t.Cleanup(p.Close)
	return p
}

func (f *fixture) apply(p *Plan) Result {
	f.t.Helper()
	r, err := p.Apply(f.t.Context(), func(int64) {})
	f.check(err)
	return r
}

func TestRevert_isOneRevisionAndCanBeUndone(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		f := start(t, nil)
		target := f.set("p/deleted=1 p/changed=1 p/empty= p/rewritten=1 q=1")
		preview := f.set("p/deleted p/changed=2 p/empty p/created=2 p/rewritten=1 q=2")
		p := f.plan("p/", target, preview, SkipLeased)
		if p.Created != 2 || p.Changed != 1 || p.Deleted != 1 || f.revision() != preview {
			t.Errorf("planned %+v, and the revision went from %d to %d", p.Counts, preview, f.revision())
		}

		_, err := f.Client.Compact(t.Context(), preview) // the plan does not need the target any more
		f.check(err)
		if r := f.apply(p); r.Writes() != 4 || r.Revision != preview+1 {
			t.Errorf("result %+v, want 4 writes in revision %d", r, preview+1)
		}
		f.expect("", "p/changed=1 p/deleted=1 p/empty= p/rewritten=1 q=2")

		f.apply(f.plan("p/", preview, f.revision(), SkipLeased))
		f.expect("", "p/changed=2 p/created=2 p/rewritten=1 q=2")

		// An unreadable target is an error, and is not treated as empty.
		_, err = f.Plan(t.Context(), Options{Keys: Prefix(""), Target: f.Scan(t.Context(), Prefix(""), target), Preview: f.revision(), Report: func(Change) error { return nil }})
		if !errors.Is(err, rpctypes.ErrCompacted) {
			t.Errorf("a plan for a compacted revision: %v", err)
		}
	})
}

func TestRevert_keepsChangesAfterThePreview(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		f := start(t, nil)
		target := f.set("a=1 b=1 c=1 e=1 f=1")
		preview := f.set("a=2 b c=2 d=2 e=2 f=2")
		p := f.plan("", target, preview, SkipLeased)
		f.set("a=3 b=3 c d=3 e=2")
		want := map[string]Reason{"a": Conflict, "b": Conflict, "c": Conflict, "d": Conflict, "e": Conflict}
		if r := f.apply(p); r.Missed != 5 || r.Writes() != 1 {
			t.Errorf("result %+v", r)
		}
		f.expectSkipped(want)
		f.expect("", "a=3 b=3 d=3 e=2 f=1")

		if p = f.plan("", target, preview, SkipLeased); p.Writes() != 0 || p.Already != 1 {
			t.Errorf("resuming plans %+v", p.Counts)
		}
		f.expectSkipped(want)
	})
}

func TestRevert_leasedKeys(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		f := start(t, nil)
		for policy, want := range map[LeasePolicy]struct {
			keys    string
			skipped map[string]Reason
		}{
			SkipLeased:    {"@new=2*", map[string]Reason{"@alive": Leased, "@expired": Leased, "@late": Leased, "@new": Leased}},
			IncludeLeased: {"@alive=1*", map[string]Reason{"@expired": LeaseExpired, "@late": LeaseExpired}},
			DetachLeased:  {"@alive=1* @expired=1 @late=1", nil},
		} {
			// "@" stands for a key prefix that is unique to the policy.
			expand := func(text string) string { return strings.ReplaceAll(text, "@", string(policy)+"/") }
			alive := f.lease()
			expired := f.lease()
			late := f.lease()
			f.set(expand("@alive=1"), clientv3.WithLease(alive))
			f.set(expand("@expired=1"), clientv3.WithLease(expired))
			target := f.set(expand("@late=1"), clientv3.WithLease(late))
			f.set(expand("@new=2"), clientv3.WithLease(alive))

			f.revoke(expired)
			p := f.plan(expand("@"), target, f.set(expand("@alive @late")), policy)
			f.revoke(late)
			f.apply(p)

			f.expect(expand("@"), expand(want.keys))
			skipped := map[string]Reason{}
			for key, reason := range want.skipped {
				skipped[expand(key)] = reason
			}
			f.expectSkipped(skipped)
		}
	})
}

// fill writes n keys with the prefix k/.
func (f *fixture) fill(n, perTxn int, value string) int64 {
	for i := 0; i < n; i += perTxn {
		var ops []clientv3.Op
		for j := i; j < min(n, i+perTxn); j++ {
			ops = append(ops, clientv3.OpPut(fmt.Sprintf("k/%08d", j), value))
		}
		_, err := f.Client.Txn(f.t.Context()).Then(ops...).Commit()
		f.check(err)
	}
	return f.revision()
}

// The undo of such a revert also reverts the other client's write, so the result must say that.
func TestRevert_lostResponseAfterAnotherWrite(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		f := start(t, nil)
		target := f.set("k/a=old")
		p := f.plan("k/", target, f.set("k/a=new"), SkipLeased)
		f.set("k/b=theirs")
		f.txnHook = func(send func() error) error {
			f.txnHook = nil
			return errors.Join(send(), context.DeadlineExceeded)
		}

		r, err := p.Apply(t.Context(), func(int64) {})
		if err != nil || r.Changed != 1 || !r.Shared {
			t.Errorf("result %+v, error %v", r, err)
		}
	})
}

func TestRevert_resumes(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		f := start(t, nil)
		n := int64(*manyKeys)
		target := f.fill(*manyKeys, stepKeys, strings.Repeat("v", 100))
		preview := f.set("k/", clientv3.WithPrefix())

		began := time.Now()
		sent := 0
		f.txnHook = func(send func() error) error {
			switch sent++; sent {
			case 2: // applied, but the response is lost
				return errors.Join(send(), context.DeadlineExceeded)
			case 5:
				return rpctypes.ErrGRPCNoSpace
			}
			return send()
		}

		r, err := f.plan("k/", target, preview, SkipLeased).Apply(t.Context(), func(int64) {})
		if !errors.Is(err, rpctypes.ErrNoSpace) || r.Created != 3*stepKeys || r.Missed != 0 {
			t.Fatalf("result %+v, error %v", r, err)
		}

		if r = f.apply(f.plan("k/", target, preview, SkipLeased)); r.Already != 3*stepKeys || r.Created != n-r.Already {
			t.Errorf("resumed with the result %+v", r)
		}
		t.Logf("%d keys in %v", n, time.Since(began))

		if p := f.plan("k/", target, f.revision(), SkipLeased); p.Writes() != 0 || f.revision()-preview != (n+stepKeys-1)/stepKeys {
			t.Errorf("%+v is left after %d revisions", p.Counts, f.revision()-preview)
		}
	})
}

func TestApply_knowsWhatToUndo(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		f := start(t, nil)
		target := f.set("a=1 b=1")
		preview := f.set("a=2 b=2")
		p := f.plan("", target, preview, SkipLeased)

		for _, c := range []struct {
			errs      []error // of successive attempts
			uncertain bool
		}{
			{[]error{rpctypes.ErrGRPCPermissionDenied}, false},
			{[]error{context.DeadlineExceeded, rpctypes.ErrGRPCPermissionDenied}, true},
		} {
			f.txnHook = func(func() error) (err error) {
				err, c.errs = c.errs[0], c.errs[1:]
				return err
			}
			if r, err := p.Apply(t.Context(), func(int64) {}); err == nil || r.Uncertain != c.uncertain || r.Base != preview {
				t.Errorf("result %+v, error %v", r, err)
			}
		}

		f.txnHook = nil
		concurrentRev := f.set("b=3")
		if r := f.apply(p); r.Base != concurrentRev || r.Uncertain {
			t.Errorf("result %+v, want the base %d", r, concurrentRev)
		}

		f.set("a=4 b=2")
		preview = f.revision()
		f.set("a=1") // as if an earlier attempt had written it
		if r := f.apply(f.plan("", target, preview, SkipLeased)); r.Base != preview {
			t.Errorf("resumed with the result %+v, want the base %d", r, preview)
		}
	})
}

func TestRevert_fitsTheServersLimits(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		f := start(t, func(_ int, cfg *daemon.Config) { cfg.MaxTxnOps, cfg.MaxRequestBytes = 10, 8000 })
		long := "k/" + strings.Repeat("x", 3000) // a transaction names it three times
		f.set(long + "=1")
		target := f.fill(40, 2, strings.Repeat("v", 2000))
		if r := f.apply(f.plan("k/", target, f.set("k/", clientv3.WithPrefix()), SkipLeased)); r.Created != 40 {
			t.Errorf("result %+v", r)
		}
		f.expectSkipped(map[string]Reason{long: TooLarge})
	})
}

func TestHistory_endsAtTheLastRevision(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		f := start(t, nil)
		first := f.set("p/a=1")
		second := f.set("p/a=2")
		third := f.set("q=1 p/a")
		last := f.set("p/b=1 q=2")

		read := func(keys Keys, first, last int64) (text string, err error) {
			err = f.History(t.Context(), keys, first, last, func(events []*mvccpb.Event) error {
				for _, e := range events {
					c := ChangeOf(e)
					text += fmt.Sprintf("%s:%s>%s ", c.Key, c.Before.GetValue(), c.After.GetValue())
				}
				return nil
			})
			return text, err
		}

		for _, c := range []struct {
			keys        Keys
			first, last int64
			want        string
		}{
			{Prefix("p/"), 1, last, "p/a:>1 p/a:1>2 p/a:2> p/b:>1 "},
			{Prefix("p/"), second, third, "p/a:1>2 p/a:2> "},
			{Keys{Key: "p/b"}, 1, last, "p/b:>1 "},
			{Keys{Key: "none"}, 1, last, ""},
			{Prefix(""), last + 1, last, ""},
		} {
			if got, err := read(c.keys, c.first, c.last); got != c.want || err != nil {
				t.Errorf("%+v: got %q, %v", c, got, err)
			}
		}

		_, err := f.Client.Compact(t.Context(), third)
		f.check(err)
		_, err = read(Prefix("p/"), first, last)
		if compacted, ok := errors.AsType[*CompactedError](err); !ok || compacted.Revision != third {
			t.Errorf("after a compaction: %v", err)
		}
	})
}

func TestDiff(t *testing.T) {
	// Each case has the old text, the new text and the diff. Each letter is one line, and "." marks omitted lines.
	for _, c := range [][3]string{
		{"a", "b", "-a +b"},
		{"", "ab", "+a +b"},
		{"abcdefg", "abcXefg", ". b c -d +X e f ."},
		{"XabcdefY", "abcdefZ", "-X a b . e f -Y +Z"},
		{"abab", "baba", "-a b a b +a"},
	} {
		var got []string
		for _, l := range Diff(strings.Split(c[0], ""), strings.Split(c[1], "")) {
			got = append(got, strings.TrimSpace(string(l.Mark)+l.Text))
		}
		if text := strings.Join(got, " "); text != c[2] {
			t.Errorf("%q to %q: got %q, want %q", c[0], c[1], text, c[2])
		}
	}

	if n := len(Diff(slices.Repeat([]string{"a"}, 50000), slices.Repeat([]string{"b"}, 50000))); n != 100000 {
		t.Errorf("%d lines for long values", n)
	}
}

func TestRevert_foreignLeases(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		f := start(t, nil)
		target := f.set("a=1", clientv3.WithLease(f.lease()))
		keys := Prefix("a")
		opts := Options{Keys: keys, Target: f.Scan(t.Context(), keys, target), Preview: f.set("a"), Leases: DetachLeased, ForeignLeases: true}
		opts.Report = func(Change) error { return nil }

		p, err := f.Plan(t.Context(), opts)
		f.check(err)
		defer p.Close()
		_, err = p.Apply(t.Context(), func(int64) {})
		f.check(err)
		f.expect("a", "a=1") // without the lease, although one with its ID is alive
	})
}
