package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/kv"
)

// truncatedUses use a file, and call truncate at some point. Each returns the error of what follows.
var truncatedUses = map[string]func(t *testing.T, m *Machine, truncate func()) error{
	"range": func(_ *testing.T, m *Machine, truncate func()) error {
		truncate()
		_, err := m.View().KV.Range(&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
		return err
	},
	"hash of the keys": func(_ *testing.T, m *Machine, truncate func()) error {
		truncate()
		_, err := m.HashKV(0)
		return err
	},
	"hash of the file": func(_ *testing.T, m *Machine, truncate func()) error {
		truncate()
		_, err := m.Hash()
		return err
	},
	"scrub": func(_ *testing.T, m *Machine, truncate func()) error {
		truncate()
		return m.Scrub(noPause)
	},
	"commit": func(t *testing.T, m *Machine, truncate func()) error {
		truncate()
		return commitLargeValues(t, m)
	},
	"commit beside a copy": func(t *testing.T, m *Machine, truncate func()) error {
		_, err := m.Backup()
		must(t, err)
		truncate()
		return commitLargeValues(t, m)
	},
	"end of a commit": func(t *testing.T, m *Machine, truncate func()) error {
		truncate()
		m.file.Load().updateUsed()
		m.file.Load().unmap()
		return commitLargeValues(t, m)
	},
	"write transaction": func(_ *testing.T, m *Machine, truncate func()) error {
		truncate()
		f := m.file.Load()
		return f.classify(boltfile.Update(f.db.Load(), f.index.mark))
	},
	"repair": func(_ *testing.T, m *Machine, truncate func()) error {
		truncate()
		_, err := m.MarkMissing(nil)
		return err
	},
	"saved index": func(_ *testing.T, m *Machine, truncate func()) error {
		truncate()
		return m.SaveIndex(1, func() error { return nil })
	},
	"start of a defragmentation": func(_ *testing.T, m *Machine, truncate func()) error {
		truncate()
		_, err := m.Defragment()
		return err
	},
	"step of a defragmentation": func(t *testing.T, m *Machine, truncate func()) error {
		d, err := m.Defragment()
		must(t, err)
		truncate()
		_, _, err = d.Step()
		return errors.Join(err, d.Abort())
	},
	"end of a defragmentation": func(t *testing.T, m *Machine, truncate func()) error {
		d, err := m.Defragment()
		for more := true; more && err == nil; {
			_, more, err = d.Step()
		}
		must(t, err)
		truncate()
		_, err = d.Finish()
		return errors.Join(err, d.Abort())
	},
	"copy for a member": func(t *testing.T, m *Machine, truncate func()) error {
		s, err := m.Snapshot()
		must(t, err)
		truncate()
		_, err = s.WriteTo(io.Discard)
		return err
	},
	"start of a copy for a client": func(t *testing.T, m *Machine, truncate func()) error {
		b, err := m.Backup()
		must(t, err)
		truncate()
		return b.MakePlain(func() error { return nil })
	},
	"copy for a client": func(t *testing.T, m *Machine, truncate func()) error {
		b, err := m.Backup()
		must(t, err)
		must(t, b.MakePlain(func() error { return nil }))
		truncate()
		_, err = io.Copy(io.Discard, b)
		return err
	},
}

// commitLargeValues commits values that are too large to stay in memory.
func commitLargeValues(t *testing.T, m *Machine) error {
	for i := range 10 {
		put := &pb.PutRequest{Key: fmt.Appendf(nil, "large/%d", i), Value: bytes.Repeat([]byte{'v'}, 5000)}
		applyNext(m, entryOf(t, m.View().Term, 0, KindPut, put))
	}
	m.Publish()
	return m.Commit()
}

// Each use of a file that is truncated while it is mapped reports damage, and the file can still be closed.
func TestMachine_truncatedWhileOpen(t *testing.T) {
	for _, checksummed := range []bool{false, true} {
		m := openLegacy(t, false)
		if checksummed {
			mustFinishDefrag(t, startConversion(t, m, func() {}))
		}

		must(t, commitLargeValues(t, m))
		size, _, err := m.Size()
		must(t, errors.Join(err, m.Close()))
		intact, err := os.ReadFile(m.Path())
		must(t, err)

		for _, pages := range []int{0, 2} { // without and with the meta pages
			for name, use := range truncatedUses {
				t.Run(fmt.Sprintf("%s/checksummed=%t/pages=%d", name, checksummed, pages), func(t *testing.T) {
					t.Parallel()
					path := filepath.Join(t.TempDir(), "db")
					must(t, os.WriteFile(path, intact[:size], 0o600))
					m := openMachine(t, path)

					err := use(t, m, func() { must(t, os.Truncate(path, int64(pages*os.Getpagesize()))) })
					switch {
					case err == nil:
						t.Error("no error")
					case checksummed && !errors.Is(err, kv.ErrCorrupt) && m.Halted() == nil:
						t.Errorf("not reported as damage: %v", err)
					}
					must(t, m.file.Load().close())
				})
			}
		}
	}
}
