package fsm

import (
	"bytes"
	"slices"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/readahead"
	"github.com/conclave-kv/conclave/kv"
)

const (
	// A scan takes the key of one in sampleEvery records as a sample, and divides the keys
	// into parts of scanSamples samples. So a part has about half a million records, which
	// are in memory together. sampleEvery is a prime, so that keys which are written in rotation
	// all get into the samples.
	scanSamples = 100
	sampleEvery = 4999
	// maxScanParts makes the parts of a very large snapshot larger, because each part reads the whole file.
	maxScanParts = 8
	// scanBytes is about how many bytes of a part are read at once.
	scanBytes = 1 << 20
)

// A SnapshotScan returns the keys of a snapshot in order, with a part of them in memory. The file has the
// records in the order of revisions, so the scan reads it once for each part of the keys.
type SnapshotScan struct {
	s    *Snapshot
	from []byte   // where the next part begins
	ends [][]byte // of the parts that are left; the last is the request's

	keys *kv.Store // of this part
	scan *kv.Scan
	last bool // read has the last keys of this part
	read []*mvccpb.KeyValue
}

// Scan begins to read the keys from key to end, as a request for a range names them. The caller
// closes the SnapshotScan.
func (s *Snapshot) Scan(key, end []byte) (*SnapshotScan, error) {
	c := &SnapshotScan{s: s, from: key}
	var samples [][]byte
	err := s.view(func(tx *bbolt.Tx) (err error) {
		samples, err = sampleKeys(tx, s.sampleEvery)
		return err
	})

	unbounded := len(end) == 1 && end[0] == 0
	samples = slices.DeleteFunc(samples, func(sample []byte) bool {
		pastEnd := !unbounded && bytes.Compare(sample, end) >= 0
		return bytes.Compare(sample, key) <= 0 || pastEnd
	})
	slices.SortFunc(samples, bytes.Compare)

	perPart := max(scanSamples, (len(samples)+maxScanParts-1)/maxScanParts)
	for i := perPart; i < len(samples); i += perPart {
		c.ends = append(c.ends, samples[i])
	}
	c.ends = append(slices.CompactFunc(c.ends, bytes.Equal), end)
	return c, err
}

func sampleKeys(tx *bbolt.Tx, every int) (samples [][]byte, err error) {
	i := 0
	mapped := boltfile.NewRSSLimiter(tx)
	var ahead readahead.Window
	err = tx.Bucket([]byte("key")).ForEach(func(k, v []byte) error {
		ahead.Reach(v)
		mapped.Read(len(k) + len(v))
		if i++; i%every != 0 {
			return nil
		}
		key, ok := kv.StoredKey(v)
		if !ok {
			return boltfile.Damagef("record %x in the key bucket cannot be decoded", k)
		}
		samples = append(samples, bytes.Clone(key))
		return nil
	})
	return samples, err
}

// Next returns the next key, or nil after the last one. Error: ErrNotSnapshot.
func (c *SnapshotScan) Next() (*mvccpb.KeyValue, error) {
	for len(c.read) == 0 {
		if more, err := c.fill(); !more {
			return nil, err
		}
	}
	kv := c.read[0]
	c.read = c.read[1:]
	return kv, nil
}

// fill reads more keys, from the next part if this one has ended.
func (c *SnapshotScan) fill() (more bool, err error) {
	if c.keys == nil || c.last {
		c.Close()
		if len(c.ends) == 0 {
			return false, nil
		}
		r := &pb.RangeRequest{Key: c.from, RangeEnd: c.ends[0]}
		if c.keys, err = c.s.keys(kv.Options{Within: r}); err != nil {
			return false, err
		}
		c.scan = kv.NewScan(r, scanBytes)
		c.from, c.ends = c.ends[0], c.ends[1:]
	}

	err = c.s.guarded(func() error {
		resp, last, err := c.scan.Next(c.keys.View())
		c.read = resp.GetKvs()
		c.last = last
		return err
	})
	return err == nil, err
}

// Close ends a scan.
func (c *SnapshotScan) Close() {
	if c.keys != nil {
		c.keys.Close()
		c.keys = nil
	}
}
