package fsm

import (
	"bytes"

	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/kv"
)

// A Fingerprint summarizes the replicated content of a state file. Intact files at the same position in
// the log have the same, in any format and regardless of how far they have pruned compacted history.
type Fingerprint struct {
	// Verified means that the file is checksummed, and that all of it matched its checksums.
	Verified bool `json:"verified"`
	// Buckets has a hash for each bucket that is not empty.
	Buckets map[string]uint64 `json:"buckets"`
}

// fingerprintOf reads a whole file, which is at the position of view. withTx runs one guarded step in the file's
// transaction. throttle is called between steps.
func fingerprintOf(view *View, withTx func(func(*bbolt.Tx) error) error, throttle func() error) (Fingerprint, error) {
	if view.Following.Copying() {
		return Fingerprint{}, ErrCopying
	}
	p := fingerprinter{keys: view.KV, Fingerprint: Fingerprint{Buckets: map[string]uint64{}}}
	// The first step reads the other buckets, and each later one a part of the key bucket.
	for step := p.otherBuckets; !p.done; step = p.nextKeys {
		err := withTx(step)
		if err == nil && !p.done {
			err = throttle()
		}
		if err != nil {
			return Fingerprint{}, err
		}
	}
	return p.Fingerprint, nil
}

type fingerprinter struct {
	Fingerprint
	keys   *kv.View
	values kv.Decompressor
	walk   kv.RecordWalk
	done   bool
}

func (p *fingerprinter) add(bucket, k, v []byte) { p.Buckets[string(bucket)] += digest.Hash(k, v) }

// nextKeys reads the next records of the key bucket.
func (p *fingerprinter) nextKeys(tx *bbolt.Tx) error {
	records := kv.NewRecordReader(tx, &p.values)
	var read progress

	more, err := p.walk.Step(tx, func(id, stored []byte) (bool, error) {
		if read.reached(defaultDefrag) {
			return false, nil
		}

		plain, err := records.Plain(id, stored, nil)
		if err != nil {
			return false, err
		}
		retained, err := p.keys.Retains(id, plain)
		if retained {
			p.add(kv.BucketKey, id, plain)
		}

		read.add(len(stored), len(plain))
		return true, err
	})
	p.done = !more
	return err
}

// otherBuckets reads all buckets but the key bucket.
func (p *fingerprinter) otherBuckets(tx *bbolt.Tx) error {
	p.Verified = digest.Enabled(tx)
	if err := digest.Verify(tx); err != nil {
		return err
	}

	return tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
		switch {
		case b == nil:
			return boltfile.Damagef("bucket %.32q cannot be opened", name)
		case !isStateBucket(name), bytes.Equal(name, kv.BucketKey):
			return nil
		}
		return b.ForEach(func(k, v []byte) error {
			if v, replicated := replicatedPart(name, k, v); replicated {
				p.add(name, k, v)
			}
			return nil
		})
	})
}

// Fields that conclave adds to etcd's records. If a record was taken over from etcd, each member derives
// them from its state at the time when it loads the record.
const (
	leaseDeadline  protowire.Number = 7000
	userCredential protowire.Number = 7001
)

// userPassword is the field of authpb.User.
const userPassword protowire.Number = 2

// replicatedPart returns the part of a record that all members must have in common, if there is any.
func replicatedPart(bucket, k, v []byte) (part []byte, replicated bool) {
	switch string(bucket) {
	case string(bucketMeta):
		return v, string(k) != "finishedCompactRev" && !bytes.Equal(k, keyStorageVersion)
	case string(bucketMembersRemoved):
		return removedValue, true // versions store different values for the same removal
	case "lease":
		return withoutField(v, leaseDeadline), true
	case "authUsers":
		// Members of etcd 3.4 each salted a password differently. It stays so when the user's roles change.
		return withoutField(withoutField(v, userCredential), userPassword), true
	}
	return v, true
}

// withoutField removes a field from an encoded message. It keeps what it cannot decode.
func withoutField(message []byte, field protowire.Number) (out []byte) {
	for len(message) > 0 {
		number, _, n := protowire.ConsumeField(message)
		if n < 0 {
			break
		}
		if number != field {
			out = append(out, message[:n]...)
		}
		message = message[n:]
	}
	return append(out, message...)
}
