package merge

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/repair"
	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/internal/storage/pruned"
	"github.com/conclave-kv/conclave/kv"
)

const (
	txBytes     = 4 << 20 // written in one transaction
	valuesBatch = 32      // records that are read at once
)

// ErrNoDigests means that the member's own file has no checksums to verify a state against. Other members
// cannot change that.
var ErrNoDigests = errors.New("the database has no readable checksums")

// Options configure a merge.
type Options struct {
	// State is the damaged file, which must not be in use. Aside is one that an earlier repair may
	// have set aside.
	State, Aside string
	// Out is the new file. It is replaced.
	Out string
	// MinIndex is the lowest acceptable position in the log.
	MinIndex uint64
	// Needed is the ID of a record that is useless without its value. May be nil.
	Needed []byte
	// GaveUp reports whether a state at index must not have the value with an ID, because other members may
	// declare it lost at a later entry. May be nil.
	GaveUp func(id []byte, index uint64) bool
	// Peers are the other members. Mesh may be nil if there are none.
	Peers []uint64
	Mesh  repair.Mesh

	txBytes int // the constant; less in tests
}

// A merge rebuilds one version of the member's own file.
type merge struct {
	Options
	own     *file
	version *version
	sources []source // the first one is the version

	meta   []item                            // the verified meta bucket
	index  uint64                            // its position in the log
	lost   map[string]*kv.Damage             // its lost values, by ID
	newest map[uint64]map[uint64][idLen]byte // for a compaction, the last record of each key

	db         *bbolt.DB
	tx         *bbolt.Tx
	records    *kv.RecordWriter
	compressor *kv.Compressor
	written    int // bytes in tx
}

// Run writes and syncs a state file that matches all digests of one version of the damaged file,
// if possible the newest. A record gets a placeholder if no source has its value. It also gets one if its
// value was declared lost or Options.GaveUp selects it, even if a copy exists. On error, no new file is left.
func Run(ctx context.Context, o Options) error {
	own, err := open(ctx, o.State)
	if err != nil {
		return err
	}
	defer own.close()

	aside, err := open(ctx, o.Aside)
	if err != nil {
		return err
	}
	defer aside.close()

	others := []source{aside.source(nil)}
	failed := map[uint64]error{}
	for _, peer := range o.Peers {
		others = append(others, remote(o.Mesh, peer, 0, failed), remote(o.Mesh, peer, 1, failed))
	}

	var firstErr error
	for _, v := range own.versions {
		if v.buckets[digest.TotalBucket] == nil {
			continue
		}
		m := &merge{
			Options: o, own: own, version: v, sources: append([]source{own.source(v)}, others...),
			lost: map[string]*kv.Damage{}, newest: map[uint64]map[uint64][idLen]byte{},
		}
		err := m.run(ctx)
		if err == nil {
			return nil
		}
		if fatalErr := errors.Join(durable.Remove(o.Out), ctx.Err()); fatalErr != nil {
			return fatalErr
		}
		firstErr = cmp.Or(firstErr, err)
	}

	if firstErr == nil {
		return ErrNoDigests
	}
	for _, peer := range slices.Sorted(maps.Keys(failed)) {
		firstErr = fmt.Errorf("%w; %w", firstErr, failed[peer])
	}
	return firstErr
}

// run writes m.version to the output file, one row of the digest table at a time.
func (m *merge) run(ctx context.Context) (err error) {
	table, err := m.table(ctx)
	if err != nil {
		return err
	}

	want, _ := digest.Decode(valueOf(table, string(digest.RowOf([]byte(bucketMeta)))))
	if m.meta, err = m.verifiedRows(ctx, bucketMeta, want); err != nil {
		return err
	}

	index := valueOf(m.meta, keyIndex)
	if len(index) != 8 || binary.BigEndian.Uint64(index) < m.MinIndex {
		return fmt.Errorf("what is left of the database is older than the log, which continues index %d", m.MinIndex)
	}
	m.index = binary.BigEndian.Uint64(index)

	// Dictionaries are not part of the state. The new file learns its own.
	if i, found := slices.BinarySearchFunc(table, item{Key: digest.RowOf(kv.BucketDictionaries)}, byKey); found {
		table = slices.Delete(table, i, i+1)
		m.compressor = kv.NewCompressor()
	}
	// No other member has this summary, and the new file is correct without one.
	table = slices.DeleteFunc(table, func(row item) bool { return bytes.Equal(row.Key, digest.RowOf(pruned.Bucket)) })

	if err := durable.Remove(m.Out); err != nil {
		return err
	}
	options := &bbolt.Options{Timeout: 1, NoSync: true, NoGrowSync: true, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType, PageSize: m.own.pageSize}
	if m.db, err = bbolt.Open(m.Out, 0o600, options); err != nil {
		return err
	}
	defer func() {
		if m.tx != nil {
			_ = m.tx.Rollback() // it may already be committed
		}
		err = errors.Join(err, m.db.Close())
	}()

	if err := errors.Join(m.db.Update(digest.Enable), m.begin()); err != nil {
		return err
	}
	for _, row := range table {
		if err := cmp.Or(ctx.Err(), m.writeRow(ctx, row)); err != nil {
			return err
		}
	}

	if err := m.commit(); err != nil {
		return err
	}
	return m.db.Sync()
}

// verifiedRows returns the rows of a bucket, combined from the sources so that they match the digest want.
func (m *merge) verifiedRows(ctx context.Context, name string, want digest.Sum) ([]item, error) {
	rows, ok := m.bucket(ctx, name, want.Minus(digest.Empty()), nil)
	if !ok {
		return nil, fmt.Errorf("no combination of copies matches the digest of bucket %q", name)
	}
	return rows, nil
}

// writeRow writes the bucket or block of revisions that a row of the digest table covers, and verifies
// its digest in the new file.
func (m *merge) writeRow(ctx context.Context, row item) (err error) {
	want, ok := digest.Decode(row.Value)
	if bucket, isBucket := digest.BucketOf(row.Key); ok && isBucket {
		err = m.writeBucket(ctx, bucket, want)
	} else if ok && len(row.Key) == 9 { // a prefix byte and a 64-bit block number
		err = m.writeBlock(ctx, binary.BigEndian.Uint64(row.Key[1:]), want)
	}
	if err != nil {
		return err
	}
	got, err := digest.Row(m.tx, row.Key)
	if err == nil && (got != want || !ok) {
		err = fmt.Errorf("the new file does not match digest %x", row.Key)
	}
	return err
}

func (m *merge) writeBucket(ctx context.Context, bucket []byte, want digest.Sum) error {
	rows, err := m.verifiedRows(ctx, string(bucket), want)
	if err == nil {
		_, err = digest.Create(m.tx, bucket)
	}
	for i := 0; i < len(rows) && err == nil; i++ {
		if err = digest.Put(m.tx, bucket, rows[i].Key, rows[i].Value); err == nil {
			err = m.countWritten(rows[i])
		}
	}
	if err != nil || string(bucket) != bucketMeta {
		return err
	}

	// The meta bucket lists the values that were declared lost. writeRecord needs them.
	lost, err := kv.LostIn(m.tx) // the table lists all buckets before the first block
	for _, d := range lost {
		m.lost[string(d.ID)] = d
	}
	return err
}

func (m *merge) writeBlock(ctx context.Context, block uint64, want digest.Sum) error {
	heads, ok := m.block(ctx, block, want)
	if !ok {
		return fmt.Errorf("no combination of copies matches the digest of the %d records in block %d of the revisions", want.Count, block)
	}

	for batch := range slices.Chunk(heads, valuesBatch) {
		values := m.values(ctx, batch)
		for _, head := range batch {
			it := values[string(head.Key)]
			err := m.writeRecord(head.Key, it)
			if err == nil {
				err = m.countWritten(it)
			}
			if err != nil {
				return err
			}
		}
	}

	return m.records.Flush()
}

// writeRecord writes a record from its best copy, which is zero if there is none.
func (m *merge) writeRecord(id []byte, best item) (err error) {
	w := m.records
	lost := m.lost[string(id)]
	abandoned := m.GaveUp != nil && m.GaveUp(id, m.index)
	switch {
	case lost != nil:
		return w.PutPlaceholder(lost)
	case best.Good && !abandoned:
		return w.Put(id, best.Value)
	case best.Key == nil || (bytes.Equal(id, m.Needed) && !abandoned):
		return fmt.Errorf("found no readable copy of a value at revision %d", mainOf(id))
	}

	head := best.Value
	if best.Good {
		if head, err = withoutValue(best.Value); err != nil {
			return err
		}
	}
	return w.PutPlaceholder(&kv.Damage{Kind: kv.MissingValue, ID: id, Head: head})
}

// withoutValue returns an uncompressed record with its value removed.
func withoutValue(plain []byte) ([]byte, error) {
	var record mvccpb.KeyValue
	if err := proto.Unmarshal(plain, &record); err != nil {
		return nil, err
	}
	record.Value = nil
	return proto.Marshal(&record)
}

func (m *merge) begin() (err error) {
	if m.tx, err = m.db.Begin(true); err != nil {
		return err
	}
	if err := m.compressor.Begin(m.tx, true); err != nil {
		return err
	}
	m.written = 0
	m.records, err = kv.NewRecordWriter(m.tx, m.compressor)
	return err
}

func (m *merge) commit() error {
	if err := m.records.Flush(); err != nil {
		return err
	}
	return m.tx.Commit()
}

// countWritten counts an item, and begins a new transaction when this one is large.
func (m *merge) countWritten(it item) error {
	if m.written += len(it.Key) + len(it.Value) + itemOverhead; m.written < cmp.Or(m.txBytes, txBytes) {
		return nil
	}
	if err := m.commit(); err != nil {
		return err
	}
	return m.begin()
}
