package fsm

import (
	"errors"
	"os"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/kv"
)

// readAll reads all keys at every revision. It returns the responses, and how many reads found damage.
func (x *lazyCheckFixture) readAll() (answers map[int64]*pb.RangeResponse, damaged int) {
	x.t.Helper()
	answers = map[int64]*pb.RangeResponse{}
	v := x.m.View().KV
	for rev := int64(2); rev <= v.Rev(); rev++ {
		got, err := v.Range(&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: rev})
		switch {
		case errors.Is(err, kv.ErrCorrupt):
			damaged++
		case err != nil:
			x.t.Fatal(err)
		default:
			answers[rev] = got
		}
	}
	return answers, damaged
}

// A read either returns what was written, or detects the damage. Then CheckPages returns it too, which stops
// the member.
func TestPages_read(t *testing.T) {
	t.Parallel()
	x := newLazyCheckFixture(t)
	x.m = openMachine(t, x.path)
	want, damaged := x.readAll()
	if damaged > 0 {
		t.Fatalf("%d reads found damage in a good file", damaged)
	}
	x.m.file.Load().close()

	for name, damage := range leafDamages {
		t.Run(name, func(t *testing.T) {
			x.t = t
			for operation, read := range map[string]func() error{
				"range": func() error {
					got, damaged := x.readAll()
					for rev, resp := range got {
						if !proto.Equal(resp, want[rev]) {
							t.Errorf("another response at revision %d", rev)
						}
					}
					if damaged == 0 {
						return nil
					}
					return kv.ErrCorrupt
				},
				"hash": func() error { _, err := x.m.HashKV(0); return err },
			} {
				x.restore(func(b []byte) { damage(b[x.leaves[3]:]) })
				x.m = openMachine(t, x.path)

				if err := read(); !errors.Is(err, kv.ErrCorrupt) {
					t.Errorf("%s: %v", operation, err)
				}
				x.wantDamage(x.m.CheckPages(func() error { return errors.New("the check continued") }))
				x.m.file.Load().close()
			}
		})
	}
}

// Truncating a file that is in use also stops the member, and does not crash the process.
func TestPages_cut(t *testing.T) {
	x := newLazyCheckFixture(t)
	x.m = openMachine(t, x.path)
	if err := x.m.CheckPages(func() error { return nil }); err != nil {
		t.Fatal(err)
	}

	if err := os.Truncate(x.path, x.leaves[3]); err != nil {
		t.Fatal(err)
	}
	if _, damaged := x.readAll(); damaged == 0 {
		t.Error("nothing was found")
	}
	x.wantDamage(x.m.CheckPages(func() error { return nil }))
	x.m.file.Load().close()
}
