package registry

import (
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/proto"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/digest"
)

// The registry's bucket exists from the first change on. It holds each token under its path, and the
// index under keyIndex, which is not a valid path.
var (
	bucketTokens = []byte("conclave_discovery")
	keyIndex     = []byte("/index")
)

// Open loads the registry from its bucket; a missing one is empty. The Registry
// keeps nothing of the transaction.
func Open(tx *bbolt.Tx) (*Registry, error) {
	v := newView()
	b := tx.Bucket(bucketTokens)
	if b == nil {
		return &Registry{view: v}, nil
	}

	err := b.ForEach(func(k, value []byte) error {
		if string(k) == string(keyIndex) {
			if len(value) != 8 {
				return fmt.Errorf("%w: its index has %d bytes", errCorrupt, len(value))
			}
			v.index = binary.BigEndian.Uint64(value)
			return nil
		}

		t := new(pb.DiscoveryToken)
		if err := proto.Unmarshal(value, t); err != nil || t.GetPath() != string(k) {
			return fmt.Errorf("%w: token %q does not match its record", errCorrupt, k)
		}
		v.add(t)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return &Registry{view: v}, nil
}

// CheckStandalone returns an error if a database contains anything besides a registry.
func CheckStandalone(tx *bbolt.Tx) error {
	return tx.ForEach(func(name []byte, _ *bbolt.Bucket) error {
		if string(name) != string(bucketTokens) {
			return errors.New("it is a snapshot, a member's state file or another database")
		}
		return nil
	})
}

// Forget removes everything. It is for a state that becomes the state of another cluster.
func Forget(tx *bbolt.Tx) error {
	return digest.Drop(tx, bucketTokens)
}

// Changes has the changes that one batch of commands makes in the bucket: the final value of each
// token that it touched.
type Changes struct {
	tokens map[string]*pb.DiscoveryToken // nil: deleted
	index  uint64
}

// Write applies the changes to the bucket. Writing the same changes again has no effect, and
// nil Changes write nothing.
func (c *Changes) Write(tx *bbolt.Tx) error {
	if c == nil {
		return nil
	}
	if _, err := digest.Create(tx, bucketTokens); err != nil {
		return err
	}

	for path, t := range c.tokens {
		var err error
		if t == nil {
			err = digest.Delete(tx, bucketTokens, []byte(path))
		} else {
			var value []byte
			if value, err = (proto.MarshalOptions{Deterministic: true}).Marshal(t); err == nil {
				err = digest.Put(tx, bucketTokens, []byte(path), value)
			}
		}
		if err != nil {
			return fmt.Errorf("write discovery token %q: %w", path, err)
		}
	}

	return digest.Put(tx, bucketTokens, keyIndex, binary.BigEndian.AppendUint64(nil, c.index))
}
