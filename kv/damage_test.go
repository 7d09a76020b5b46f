package kv

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// A damageFixture is a checksummed store whose file a test changes behind its back.
type damageFixture struct {
	*fixture
	reported []*Damage
}

func newDamageFixture(t *testing.T, opts Options) *damageFixture {
	t.Helper()
	f := &damageFixture{}
	opts.OnDamage = new(func(d *Damage) { f.reported = append(f.reported, d) })
	f.fixture = newFixtureOf(t, opts, true)
	return f
}

func idOf(main int64) []byte { return appendRevKey(nil, revision{main: main}) }

func (f *damageFixture) update(fn func(tx *bbolt.Tx) error) {
	f.t.Helper()
	if err := f.db.Update(fn); err != nil {
		f.t.Fatal(err)
	}
}

// set writes a stored record without its digest. nil deletes it.
func (f *damageFixture) set(id, stored []byte) {
	f.t.Helper()
	f.update(func(tx *bbolt.Tx) error {
		if stored == nil {
			return tx.Bucket(bucketKey).Delete(id)
		}
		return tx.Bucket(bucketKey).Put(id, stored)
	})
}

// damageValue flips the last bit of a record, which is in its value unless it has a lease. It returns the
// record's plain form.
func (f *damageFixture) damageValue(main int64) (plain []byte) {
	f.t.Helper()
	f.update(func(tx *bbolt.Tx) (err error) {
		stored := bytes.Clone(tx.Bucket(bucketKey).Get(idOf(main)))
		if plain, err = NewRecordReader(tx, &Decompressor{}).Plain(idOf(main), bytes.Clone(stored), nil); err != nil {
			return err
		}
		stored[len(stored)-1] ^= 1
		return tx.Bucket(bucketKey).Put(idOf(main), stored)
	})
	return plain
}

// load opens another store on the file.
func (f *damageFixture) load(opts Options, index []byte) (s *Store, err error) {
	if opts.OnDamage = f.opts.OnDamage; index != nil {
		opts.Index = bytes.NewReader(index)
	}
	err = f.db.View(func(tx *bbolt.Tx) error {
		s, err = Open(f.db, tx, opts)
		return err
	})
	return s, err
}

func describe(kvs ...*mvccpb.KeyValue) string {
	var b strings.Builder
	for _, kv := range kvs {
		fmt.Fprintf(&b, "%s=%s %d %d %d %d;", kv.GetKey(), kv.GetValue(), kv.GetCreateRevision(), kv.GetModRevision(), kv.GetVersion(), kv.GetLease())
	}
	return b.String()
}

// replayWatch returns what a watch gets from history, up to an error.
func replayWatch(s *Store, w Watch) (string, error) {
	stream := NewHub(s.View()).NewStream()
	defer stream.Close()
	if _, err := stream.Create(0, w); err != nil {
		return "", err
	}
	for got := ""; ; {
		u, ok, err := stream.Next()
		if err = errors.Join(err, u.Err); !ok || err != nil {
			return got, err
		}
		for _, e := range u.Events {
			if got += describe(e.Proto().Kv); w.PrevKV {
				got += describe(e.WithPrev().PrevKv)
			}
		}
	}
}

// scrubAll runs a scrub to its end, and returns the damaged values that it found.
func scrubAll(s *Store) (all []*Damage, err error) {
	for after := []byte(nil); ; {
		var values []*Damage
		after, _, values, err = s.Scrub(after)
		if all = append(all, values...); after == nil {
			return all, err
		}
	}
}

func valueIs(key, end, value string) *pb.TxnRequest {
	return &pb.TxnRequest{Compare: []*pb.Compare{{
		Key: []byte(key), RangeEnd: []byte(end), Target: pb.Compare_VALUE, TargetUnion: &pb.Compare_Value{Value: []byte(value)},
	}}}
}

// readPaths are the ways to read the history that newDamageSuite writes.
func readPaths() map[string]func(*Store) (string, error) {
	ranged := func(r *pb.RangeRequest) func(*Store) (string, error) {
		return func(s *Store) (string, error) {
			resp, err := s.View().Range(r)
			return fmt.Sprint(describe(resp.GetKvs()...), resp.GetCount()), err
		}
	}
	watched := func(w Watch) func(*Store) (string, error) {
		return func(s *Store) (string, error) { return replayWatch(s, w) }
	}

	all := []byte{0}
	return map[string]func(*Store) (string, error){
		"get":        ranged(&pb.RangeRequest{Key: []byte("a")}),
		"range":      ranged(&pb.RangeRequest{Key: all, RangeEnd: all}),
		"past range": ranged(&pb.RangeRequest{Key: all, RangeEnd: all, Revision: 6}),
		"past keys":  ranged(&pb.RangeRequest{Key: all, RangeEnd: all, Revision: 6, KeysOnly: true}),
		"watch":      watched(Watch{Key: all, End: all, Start: 3}),
		"watch prev": watched(Watch{Key: []byte("a"), Start: 7, PrevKV: true}),
		"key history": func(s *Store) (got string, err error) {
			for from := int64(3); from <= s.View().rev && err == nil; from++ {
				var events []*Event
				events, from, err = s.View().replayKey(&watch{key: "a", single: true}, from, defaultReplay)
				for _, e := range events {
					got += describe(e.Proto().Kv)
				}
			}
			return got, err
		},
		"scan": func(s *Store) (string, error) {
			resp, _, err := NewScan(&pb.RangeRequest{Key: all, RangeEnd: all}, 1<<20).Next(s.View())
			return describe(resp.GetKvs()...), err
		},
		"compare": func(s *Store) (string, error) {
			resp, err := s.View().ReadTxn(valueIs("a", "", "third"), nil)
			return fmt.Sprint(resp.GetSucceeded()), err
		},
		"hash": func(s *Store) (string, error) {
			h, err := s.HashKV(0)
			return fmt.Sprint(h), err
		},
		"record": func(s *Store) (string, error) {
			enc, err := s.View().ReadRecord(idOf(3), []byte("a"))
			return string(enc), err
		},
	}
}

// A damageSuite has a history with each form of record, and what all ways to read it should return.
type damageSuite struct {
	*damageFixture
	paths     map[string]func(*Store) (string, error)
	want      map[string]string
	records   map[string][]byte
	compacted []byte // the stored record of revision 2
}

func newDamageSuite(t *testing.T) *damageSuite {
	t.Helper()
	c := &damageSuite{damageFixture: newDamageFixture(t, Options{MaxInline: -1}), paths: readPaths(), want: map[string]string{}}
	c.compress = true
	c.open()

	c.put("a", "first")
	c.flushAll()
	c.records, _ = c.stored()
	c.compacted = c.records[string(idOf(2))]

	c.put("a", "second", "packed", strings.Repeat("p", 300), "empty", "")
	c.grant(7, 10)
	c.putWithLease(7, "leased")
	c.compact(3)
	c.settle()
	c.save()
	index := c.index

	c.put("a", "third")
	c.del("empty", "")
	c.batch(func(b *Batch) { // leaves a block without records
		r := record{key: []byte("far"), value: []byte("v"), create: 300, mod: 300, version: 1}
		b.Import([]Record{{Main: 300, Value: r.encode()}})
	})
	c.flushAll()
	c.index = index

	c.records, _ = c.stored()
	if mark := c.records[string(idOf(4))][0]; mark != markPacked {
		t.Fatalf("the compressed record has mark %d", mark)
	}

	for name, read := range c.paths {
		var err error
		if c.want[name], err = read(c.s); err != nil {
			t.Fatal(name, err)
		}
	}
	return c
}

// examine reads a damaged file in all ways, on the running store and after restarts. Each must give the
// right response or a reported Damage. It returns what a scrub finds.
func (c *damageSuite) examine(fault string) *Damage {
	c.t.Helper()
	values, err := scrubAll(c.s)
	found := damageIn(err)
	if len(values) == 1 && err == nil {
		found = values[0]
	}
	if found == nil {
		c.t.Fatalf("%s: the scrub found %v, %v", fault, values, err)
	}

	expectDamage := func(path string, err error) {
		c.t.Helper()
		if d := damageIn(err); d == nil || !errors.Is(err, ErrCorrupt) || d.Kind != found.Kind || !slices.Contains(c.reported, d) {
			c.t.Fatalf("%s, %s: error %v with %d reports; the scrub found %v", fault, path, err, len(c.reported), found)
		}
	}

	stores := map[string]*Store{"running": c.s}
	for name, index := range map[string][]byte{"restarted": nil, "restarted with an index": c.index} {
		s, err := c.load(Options{}, index)
		switch {
		case err == nil && index == nil && found.Kind == DamagedFile:
			c.t.Fatalf("%s: the file opens", fault)
		case err == nil:
			stores[name] = s
		case found.Kind != DamagedFile:
			c.t.Fatalf("%s, %s: %v", fault, name, err)
		case !errors.Is(err, ErrIndex):
			expectDamage(name, err)
		}
	}

	for store, s := range stores {
		for name, read := range c.paths {
			c.reported = nil
			got, err := read(s)
			if err != nil {
				expectDamage(store+", "+name, err)
			}
			wrongResult := err == nil && got != c.want[name]
			wrongEvents := strings.HasPrefix(name, "watch") && !strings.HasPrefix(c.want[name], got)
			if wrongResult || wrongEvents {
				c.t.Fatalf("%s, %s, %s: got %q, want %q", fault, store, name, got, c.want[name])
			}
		}
	}
	return found
}

func flipped(b []byte, bit int) []byte {
	b = bytes.Clone(b)
	b[bit/8] ^= 1 << (bit % 8)
	return b
}

func TestStore_everyFlippedBit(t *testing.T) {
	t.Parallel()
	c := newDamageSuite(t)
	for k, stored := range c.records {
		id := []byte(k)
		r, _ := parseRevKey(id)
		var e envelope
		if err := e.open(r, stored); err != nil {
			t.Fatal(err)
		}

		valueBits := 0
		for bit := range 8 * len(stored) {
			c.set(id, flipped(stored, bit))
			d := c.examine(fmt.Sprintf("bit %d of record %v", bit, r))
			if !bytes.Equal(d.ID, id) || d.Revision != r.main || (d.Kind == DamagedValue && !bytes.Equal(d.Key, e.key)) {
				t.Fatalf("bit %d of record %v: %+v", bit, r, d)
			}
			if d.Kind == DamagedValue {
				valueBits++
			}
		}
		if want := 8 * (len(e.value) + envelopeLen(stored) - shortEnvelope); valueBits != want {
			t.Errorf("record %v: %d bits damage only the value, want %d", r, valueBits, want)
		}

		c.set(id, nil)
		for bit := range 8 * len(id) {
			flippedID := flipped(id, bit)
			c.set(flippedID, stored)
			if d := c.examine(fmt.Sprintf("bit %d of ID %v", bit, r)); d.Kind != DamagedFile {
				t.Fatalf("bit %d of ID %v: %v", bit, r, d)
			}
			c.set(flippedID, c.records[string(flippedID)])
		}
		c.set(id, stored)
	}
}

func TestStore_absentMisplacedAndResurrectedRecords(t *testing.T) {
	c := newDamageSuite(t)
	try := func(fault string, id, stored []byte) {
		t.Helper()
		c.set(id, stored)
		if d := c.examine(fault); d.Kind != DamagedFile {
			t.Errorf("%s: %v", fault, d)
		}
		c.set(id, c.records[string(id)])
	}

	try("resurrected", idOf(2), c.compacted)
	for k, stored := range c.records {
		try(fmt.Sprintf("%x absent", k), []byte(k), nil)
		try(fmt.Sprintf("%x without its envelope", k), []byte(k), stored[envelopeLen(stored):])
		try(fmt.Sprintf("%x also in an empty block", k), idOf(200), stored)
		for other := range c.records {
			if other != k {
				try(fmt.Sprintf("%x in the place of %x", k, other), []byte(other), stored)
			}
		}
	}
}

// Neither writes to a block nor the compaction of an absent record make its digest match again.
func TestStore_commitsDoNotHideDamage(t *testing.T) {
	f := newDamageFixture(t, Options{})
	f.put("a", "1", "a", "2", "b", "3")
	f.flushAll()
	before, _ := f.stored()

	f.set(idOf(2), nil)
	f.put("b", "4")
	f.compact(5)
	f.settle()
	if _, err := scrubAll(f.s); damageIn(err) == nil {
		t.Fatalf("the scrub returned %v", err)
	}

	// Restore the record and drop it properly, so that the fixture's final check passes.
	f.set(idOf(2), before[string(idOf(2))])
	drop := &Changes{drops: []revision{{main: 2}}, schedule: none, finished: none, clock: none}
	f.update(func(tx *bbolt.Tx) error { return drop.Write(tx, nil) })
}

// A scrub and a hash take several steps, which end within blocks.
func TestStore_verifiesInSteps(t *testing.T) {
	t.Parallel()
	f := newDamageFixture(t, Options{})
	legacy := newFixture(t, Options{})
	for _, f := range []*fixture{f.fixture, legacy} {
		for i := range 2500 {
			f.put(fmt.Sprint("k", i), "v")
		}
		f.del("k", "l")
		f.flushAll()
	}

	if got, want := f.hash(), legacy.hash(); got != want {
		t.Errorf("hash %v, without checksums %v", got, want)
	}

	records, _ := f.stored()
	ids := slices.Sorted(maps.Keys(records))
	for _, i := range []int{0, 999, 1000, 1001, 2999, 3000, len(ids) - 1} {
		f.set([]byte(ids[i]), nil)
		_, scrubErr := scrubAll(f.s)
		_, hashErr := f.s.HashKV(0)
		_, watchErr := replayWatch(f.s, Watch{Key: []byte("k"), End: []byte("l"), Start: 1})
		if damageIn(scrubErr) == nil || damageIn(hashErr) == nil || damageIn(watchErr) == nil {
			t.Errorf("without record %d: scrub %v, hash %v, watch %v", i, scrubErr, hashErr, watchErr)
		}
		f.set([]byte(ids[i]), records[ids[i]])
	}
}

// Copies between all forms of files have the same history, even if records and changes are written twice.
func TestRecordWriter_copies(t *testing.T) {
	// The four bits of form select checksums and compression, for the source and for the target.
	for form := range 16 {
		from := newFixtureOf(t, Options{}, form&1 != 0)
		to := newFixtureOf(t, Options{}, form&2 != 0)
		from.compress, to.compress = form&4 != 0, form&8 != 0
		from.open()
		to.open()

		from.put("a", "1", "a", strings.Repeat("2", 300), "b", "")
		from.del("b", "")
		from.compact(3)
		changes := slices.Clone(from.queue)
		from.settle()

		copyAll := func(source, target *bbolt.Tx) error {
			w, err := NewRecordWriter(target, to.values)
			if err != nil {
				return err
			}
			r := NewRecordReader(source, &Decompressor{})
			err = WalkRecords(source, nil, func(id, stored []byte) (bool, error) {
				_, err := w.Copy(r, id, stored)
				return true, err
			})
			return errors.Join(err, w.Flush())
		}

		err := from.db.View(func(source *bbolt.Tx) error {
			return to.db.Update(func(tx *bbolt.Tx) error {
				err := errors.Join(to.values.Begin(tx, false), copyAll(source, tx))
				for _, c := range changes {
					err = errors.Join(err, c.Write(tx, to.values))
				}
				return errors.Join(err, copyAll(source, tx))
			})
		})
		if err != nil {
			t.Fatal(form, err)
		}

		if to.open(); to.hash() != from.hash() {
			t.Errorf("form %04b: hash %v, want %v", form, to.hash(), from.hash())
		}
	}
}

// Each record round-trips byte for byte, even if another program encoded it. The record of a new key takes no
// more space than without checksums.
func TestEnvelope_roundTrip(t *testing.T) {
	const main = 100_000
	put := record{key: []byte("k"), value: []byte("v"), create: main, mod: main, version: 1}
	leased := record{key: put.key, value: put.value, create: 2, mod: main, version: 128, lease: -1}
	odd := record{key: put.key, mod: main}

	for name, plain := range map[string][]byte{
		"new key": put.encode(), "leased": leased.encode(), "zero fields": odd.encode(), "empty": {},
		"unknown field": append(put.encode(), 15<<3, 1),
		"other order":   append(appendIntField(nil, tagLease, 7), put.encode()...),
	} {
		stored, err := appendSealed(nil, revision{main: main}, markPlain, plain)
		if err != nil {
			t.Fatal(name, err)
		}
		if got, err := NewRecordReader(nil, nil).Plain(idOf(main), stored, nil); err != nil || !bytes.Equal(got, plain) {
			t.Errorf("%s: got %x, %v, want %x", name, got, err, plain)
		}
		if name == "new key" && len(stored) > len(plain) {
			t.Errorf("%d bytes are stored as %d", len(plain), len(stored))
		}
	}

	if _, err := appendSealed(nil, revision{main: main + 1}, markPlain, put.encode()); !errors.Is(err, ErrCorrupt) {
		t.Errorf("a record of another revision: %v", err)
	}
}
