package kv

import (
	"bytes"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/kv/compressed"
)

// A fixture is a store with its own file. On cleanup, it compares the index with the file.
type fixture struct {
	t     testing.TB
	db    *bbolt.DB
	opts  Options
	s     *Store
	queue []*Changes // frozen, but not written

	compress bool // the file gets compressed values
	values   *Compressor

	index []byte // a saved index, which may be older than the file
	saved bool   // open loads index
	saves int    // the number of flushes
}

func newFixture(t testing.TB, opts Options) *fixture {
	t.Helper()
	return newFixtureOf(t, opts, false)
}

// newFixtureOf returns a fixture with a checksummed or a legacy file.
func newFixtureOf(t testing.TB, opts Options, checksummed bool) *fixture {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(t.TempDir(), "db"), 0o600, &bbolt.Options{NoSync: true, InitialMmapSize: 1 << 28})
	if err == nil && checksummed {
		err = db.Update(digest.Enable)
	}
	if err != nil {
		t.Fatal(err)
	}

	f := &fixture{t: t, db: db, opts: opts}
	f.open()
	t.Cleanup(func() {
		f.flush(len(f.queue))
		f.check()
		if err := f.db.Close(); err != nil {
			t.Error(err)
		}
	})
	return f
}

// open drops the state in memory and loads the file.
func (f *fixture) open() {
	f.t.Helper()
	f.queue = nil
	if f.values = nil; f.compress {
		f.values = &Compressor{values: compressed.NewWriter(compressed.Limits{Value: 1, Dictionary: 500})}
	}

	opts := f.opts
	if f.saved {
		opts.Index = bytes.NewReader(f.index)
	}
	err := f.db.View(func(tx *bbolt.Tx) (err error) {
		f.s, err = Open(f.db, tx, opts)
		return err
	})
	if err != nil {
		f.t.Fatal(err)
	}
}

// batch runs fn on a batch, and queues its changes.
func (f *fixture) batch(fn func(b *Batch)) *View {
	f.t.Helper()
	b := f.s.NewBatch()
	fn(b)
	v, c := b.Freeze()
	f.queue = append(f.queue, c)
	return v
}

// flush commits the n oldest queued changes.
func (f *fixture) flush(n int) {
	f.t.Helper()
	for _, c := range f.queue[:n] {
		f.index = c.AppendRemoved(f.index)
	}

	err := f.db.Update(func(tx *bbolt.Tx) error {
		if err := f.values.Begin(tx, true); err != nil {
			return err
		}
		for _, c := range f.queue[:n] {
			if err := c.Write(tx, f.values); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		f.t.Fatal(err)
	}

	for _, c := range f.queue[:n] {
		c.Done()
	}
	f.queue = f.queue[n:]

	// Save the index only on every third flush, so that tests also open the file with an outdated one.
	if f.saves++; len(f.s.pending()) == 0 && f.saves%3 == 1 {
		f.save()
	}
}

// save saves the index. From then on, open begins with it.
func (f *fixture) save() {
	f.t.Helper()
	var b bytes.Buffer
	if err := f.s.View().SaveIndex(&b, func() error { return nil }); err != nil {
		f.t.Fatal(err)
	}
	f.index = b.Bytes()
	f.saved = true
}

func (f *fixture) flushAll() { f.t.Helper(); f.flush(len(f.queue)) }

// settle prunes to the end and writes everything.
func (f *fixture) settle() {
	f.t.Helper()
	for f.s.Pruning() {
		f.batch(func(*Batch) {})
	}
	f.flushAll()
}

func (f *fixture) check() {
	f.t.Helper()
	if err := f.db.View(f.s.Check); err != nil {
		f.t.Error(err)
	}
	if err := f.db.View(digest.Verify); err != nil {
		f.t.Error(err)
	}
}

// put writes key=value pairs, each at its own revision.
func (f *fixture) put(pairs ...string) *View {
	f.t.Helper()
	return f.batch(func(b *Batch) {
		for i := 0; i < len(pairs); i += 2 {
			if _, err := b.Put(&pb.PutRequest{Key: []byte(pairs[i]), Value: []byte(pairs[i+1])}, None); err != nil {
				f.t.Fatal(err)
			}
		}
	})
}

func (f *fixture) del(key, end string) *View {
	f.t.Helper()
	return f.batch(func(b *Batch) {
		if _, err := b.DeleteRange(&pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)}, None); err != nil {
			f.t.Fatal(err)
		}
	})
}

func (f *fixture) compact(rev int64) *View {
	f.t.Helper()
	return f.batch(func(b *Batch) {
		if _, err := b.Compact(&pb.CompactionRequest{Revision: rev}, None); err != nil {
			f.t.Fatal(err)
		}
	})
}
