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
	"time"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/internal/storage/pruned"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/repair"
)

const (
	txBytes     = 4 << 20 // written in one transaction
	valuesBatch = 32      // records that are read at once
	blockRowLen = 1 + 8   // of the key of a block's row in the digest table: a prefix and the block's number

	// lockTimeout makes bbolt fail at once if another process has locked the new file. With 0, it would wait forever.
	lockTimeout = time.Nanosecond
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
		others = append(others, remote(o.Mesh, peer, stateFile, failed), remote(o.Mesh, peer, asideFile, failed))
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
func (m *merge) run(ctx context.Context) error {
	table, err := m.table(ctx)
	if err != nil {
		return err
	}

	metaRow := valueOf(table, string(digest.RowOf([]byte(bucketMeta))))
	want, _ := digest.Decode(metaRow) // without a valid digest, the merge fails below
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

	return m.writeFile(ctx, table)
}

// writeFile replaces the output file with one that has the rows of the digest table, and syncs it.
func (m *merge) writeFile(ctx context.Context, table []item) (err error) {
	if err := durable.Remove(m.Out); err != nil {
		return err
	}
	m.db, err = bbolt.Open(m.Out, 0o600, &bbolt.Options{
		Timeout:        lockTimeout,
		NoSync:         true, // an incomplete file is never used, so one sync at the end is enough
		NoGrowSync:     true,
		NoFreelistSync: true,
		FreelistType:   bbolt.FreelistMapType,
		PageSize:       m.own.pageSize,
	})
	if err != nil {
		return err
	}
	defer func() {
		if m.tx != nil {
			_ = m.tx.Rollback() // it may already be committed
		}
		err = errors.Join(err, m.db.Close())
	}()

	if err := m.db.Update(digest.Enable); err != nil {
		return err
	}
	if err := m.begin(); err != nil {
		return err
	}

	for _, row := range table {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := m.writeRow(ctx, row); err != nil {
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
	want, valid := digest.Decode(row.Value)
	bucket, isBucket := digest.BucketOf(row.Key)
	switch {
	case valid && isBucket:
		err = m.writeBucket(ctx, bucket, want)
	case valid && len(row.Key) == blockRowLen:
		err = m.writeBlock(ctx, binary.BigEndian.Uint64(row.Key[1:]), want)
	}
	if err != nil {
		return err
	}

	got, err := digest.Row(m.tx, row.Key)
	if err != nil {
		return err
	}
	if !valid || got != want {
		return fmt.Errorf("the new file does not match digest %x", row.Key)
	}
	return nil
}

func (m *merge) writeBucket(ctx context.Context, bucket []byte, want digest.Sum) error {
	rows, err := m.verifiedRows(ctx, string(bucket), want)
	if err != nil {
		return err
	}

	if _, err := digest.Create(m.tx, bucket); err != nil {
		return err
	}
	for _, row := range rows {
		if err := digest.Put(m.tx, bucket, row.Key, row.Value); err != nil {
			return err
		}
		if err := m.countWritten(row); err != nil {
			return err
		}
	}

	if string(bucket) == bucketMeta {
		return m.loadLost()
	}
	return nil
}

// loadLost reads the values that were declared lost from the new file's meta bucket. writeRecord needs them, and
// is called later, because the digest table lists all buckets before the first block.
func (m *merge) loadLost() error {
	lost, err := kv.LostIn(m.tx)
	if err != nil {
		return err
	}
	for _, d := range lost {
		m.lost[string(d.ID)] = d
	}
	return nil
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
			if err := m.writeRecord(head.Key, it); err != nil {
				return err
			}
			if err := m.countWritten(it); err != nil {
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
	m.written += len(it.Key) + len(it.Value) + itemOverhead
	if m.written < cmp.Or(m.txBytes, txBytes) {
		return nil
	}
	if err := m.commit(); err != nil {
		return err
	}
	return m.begin()
}
