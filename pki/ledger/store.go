package ledger

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/proto"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/digest"
)

// The ledger's buckets, beside etcd's in the state file. They are flat, as
// etcd's tools expect of every bucket they walk over.
var (
	bucketGenerations = []byte("conclave_pki_generations") // number, 8 bytes big-endian: Generation
	bucketMembers     = []byte("conclave_pki_members")     // id, 8 bytes big-endian: CertifiedMember
	bucketIssued      = []byte("conclave_pki_issued")      // serial: Issued

	// From feature level 4 on, made when first needed.
	bucketRevoked = []byte("conclave_pki_revoked") // serial: Revoked
	bucketNoted   = []byte("conclave_pki_noted")   // user: NotedOnly
	bucketTokens  = []byte("conclave_pki_tokens")  // id: JoinToken
	bucketTrust   = []byte("conclave_pki_trust")   // "vault": Vault, "admission": Admission
	// From feature level 7 on.
	bucketRules = []byte("conclave_pki_login_rules") // name: LoginRule
)

var buckets = [][]byte{bucketGenerations, bucketMembers, bucketIssued}

// HasBuckets reports whether CreateBuckets would change nothing.
func HasBuckets(tx *bbolt.Tx) bool {
	return !slices.ContainsFunc(buckets, func(name []byte) bool { return tx.Bucket(name) == nil })
}

// CreateBuckets creates the ledger's missing buckets.
func CreateBuckets(tx *bbolt.Tx) error {
	for _, name := range buckets {
		if _, err := digest.Create(tx, name); err != nil {
			return err
		}
	}
	return nil
}

// ForgetMembers deletes the certificates of members from a state file that becomes another cluster's.
// The CAs and the inventory stay, so that clients' certificates remain valid. Join tokens are deleted
// too, since one may have been used after the state was saved.
func ForgetMembers(tx *bbolt.Tx) error {
	if err := revokeEvicted(tx); err != nil {
		return err
	}
	if err := digest.Drop(tx, bucketTokens); err != nil {
		return err
	}
	if err := digest.Drop(tx, bucketMembers); err != nil {
		return err
	}
	_, err := digest.Create(tx, bucketMembers)
	return err
}

// KeepHostKeys copies the host key of each member to the record of its certificate, where it outlasts
// ForgetMembers. An eviction of the former ID finds it there. The state must be from hostKeyLevel or later.
func KeepHostKeys(tx *bbolt.Tx) error {
	l, err := Open(tx)
	if err != nil {
		return err
	}

	changes := newChanges()
	for _, m := range l.view.members {
		if i := l.view.withHostKey(m); i != nil {
			changes.issued[string(i.GetSerial())] = i
		}
	}
	return changes.Write(tx)
}

// revokeEvicted revokes the certificates of evicted members by serial number. Earlier versions
// rejected them only through the records of the members.
func revokeEvicted(tx *bbolt.Tx) error {
	l, err := Open(tx)
	if err != nil {
		return err
	}

	for serial, i := range l.view.issued.all() {
		if l.view.members[i.GetMember()].GetEvicted() {
			// The revocation time is when the CA was distrusted, but at least 1, because 0 reads as not revoked.
			l.markRevoked([]byte(serial), i.GetNotAfter(), max(l.view.trust.GetGenerations()[i.GetGeneration()-1].GetDistrusted(), 1), false)
		}
	}

	_, changes := l.Freeze()
	return changes.Write(tx)
}

// Forget deletes the whole ledger from a state file that becomes another cluster's, with new CAs. It
// returns the unrevoked certificates of users and servers that become invalid with the old CAs, ordered
// by expiry.
func Forget(tx *bbolt.Tx) ([]*pb.Issued, error) {
	l, err := Open(tx)
	if err != nil {
		return nil, err
	}

	invalidated := slices.DeleteFunc(l.View().Issued(), func(i *pb.Issued) bool {
		return i.GetMember() != 0 || l.View().Status(i.GetSerial(), "") != Valid
	})

	for _, name := range Buckets(tx) {
		if err := digest.Drop(tx, name); err != nil {
			return nil, err
		}
	}
	return invalidated, CreateBuckets(tx)
}

// Open loads the ledger from its buckets. Missing buckets count as empty. The Ledger keeps nothing of
// the transaction.
func Open(tx *bbolt.Tx) (*Ledger, error) {
	v := &View{
		trust:          new(pb.Trust),
		members:        make(map[uint64]*pb.CertifiedMember),
		revoked:        make(map[string]*pb.Revoked),
		inventoryOnly:  make(map[string]*pb.NotedOnly),
		tokens:         make(map[string]*pb.JoinToken),
		rules:          make(map[string]*pb.LoginRule),
		earliestExpiry: math.MaxInt64,
	}

	issued := make(map[string]*pb.Issued)
	err := cmp.Or(
		load(tx, bucketGenerations, func(k []byte, g *pb.Generation) bool {
			v.trust.Generations = append(v.trust.Generations, g)
			return bytes.Equal(k, numberKey(g.GetNumber())) && g.GetNumber() == uint64(len(v.trust.Generations))
		}),
		loadTrust(tx, v.trust),
		load(tx, bucketMembers, func(k []byte, m *pb.CertifiedMember) bool {
			v.members[m.GetId()] = m
			return bytes.Equal(k, numberKey(m.GetId()))
		}),
		load(tx, bucketIssued, func(k []byte, i *pb.Issued) bool {
			issued[string(k)] = i
			v.earliestExpiry = min(v.earliestExpiry, i.GetNotAfter())
			return bytes.Equal(k, i.GetSerial())
		}),
		load(tx, bucketRevoked, func(k []byte, r *pb.Revoked) bool {
			v.revoked[string(k)] = r
			v.earliestExpiry = min(v.earliestExpiry, r.GetNotAfter())
			return bytes.Equal(k, r.GetSerial())
		}),
		load(tx, bucketNoted, func(k []byte, n *pb.NotedOnly) bool {
			v.inventoryOnly[string(k)] = n
			return string(k) == n.GetUser()
		}),
		load(tx, bucketTokens, func(k []byte, t *pb.JoinToken) bool {
			v.tokens[string(k)] = t
			return bytes.Equal(k, t.GetId())
		}),
		load(tx, bucketRules, func(k []byte, r *pb.LoginRule) bool {
			v.rules[string(k)] = r
			return string(k) == r.GetName()
		}),
	)
	if err != nil {
		return nil, err
	}

	v.issued = newInventory(issued)
	v.revocations = new(version)
	return &Ledger{view: v}, nil
}

// load decodes each record of a bucket. keep reports whether the record belongs to its key.
func load[T any, M interface {
	*T
	proto.Message
}](tx *bbolt.Tx, bucket []byte, keep func(key []byte, m M) bool) error {
	b := tx.Bucket(bucket)
	if b == nil {
		return nil
	}

	return b.ForEach(func(k, value []byte) error {
		m := M(new(T))
		if err := proto.Unmarshal(value, m); err != nil {
			return fmt.Errorf("%w: bucket %s, key %x: %w", errCorrupt, bucket, k, err)
		}
		if !keep(k, m) {
			return fmt.Errorf("%w: bucket %s, key %x does not match its record", errCorrupt, bucket, k)
		}
		return nil
	})
}

// loadTrust reads the parts of the trust that are not in the generations.
func loadTrust(tx *bbolt.Tx, into *pb.Trust) error {
	b := tx.Bucket(bucketTrust)
	if b == nil {
		return nil
	}

	into.Vault = new(pb.Vault)
	into.Admission = new(pb.Admission)
	for key, m := range map[string]proto.Message{trustVault: into.Vault, trustAdmission: into.Admission} {
		raw := b.Get([]byte(key))
		if raw == nil {
			return fmt.Errorf("%w: bucket %s has no key %s", errCorrupt, bucketTrust, key)
		}
		if err := proto.Unmarshal(raw, m); err != nil {
			return fmt.Errorf("%w: bucket %s, key %s: %w", errCorrupt, bucketTrust, key, err)
		}
	}
	return nil
}

// Changes are the changes of one batch of commands, to be written to the state file: the final
// value of each record that the batch changed.
type Changes struct {
	generations   map[uint64]*pb.Generation
	members       map[uint64]*pb.CertifiedMember
	issued        map[string]*pb.Issued    // by serial; nil: dropped
	revoked       map[string]*pb.Revoked   // the same
	inventoryOnly map[string]*pb.NotedOnly // by user; nil: dropped
	tokens        map[string]*pb.JoinToken // by id; nil: dropped
	rules         map[string]*pb.LoginRule // by name; nil: removed
	trust         map[string]proto.Message // of bucketTrust
}

func newChanges() *Changes {
	return &Changes{
		generations:   make(map[uint64]*pb.Generation),
		members:       make(map[uint64]*pb.CertifiedMember),
		issued:        make(map[string]*pb.Issued),
		revoked:       make(map[string]*pb.Revoked),
		inventoryOnly: make(map[string]*pb.NotedOnly),
		tokens:        make(map[string]*pb.JoinToken),
		rules:         make(map[string]*pb.LoginRule),
		trust:         make(map[string]proto.Message),
	}
}

// Write writes the changes to the buckets, which must exist. Writing the same changes twice is
// harmless. Nil Changes write nothing.
func (c *Changes) Write(tx *bbolt.Tx) error {
	if c == nil {
		return nil
	}

	for n, g := range c.generations {
		if err := write(tx, bucketGenerations, numberKey(n), g); err != nil {
			return err
		}
	}
	for key, m := range c.trust {
		if err := write(tx, bucketTrust, []byte(key), m); err != nil {
			return err
		}
	}
	for id, m := range c.members {
		if err := write(tx, bucketMembers, numberKey(id), m); err != nil {
			return err
		}
	}

	if err := writeAll(tx, bucketIssued, c.issued); err != nil {
		return err
	}
	if err := writeAll(tx, bucketRevoked, c.revoked); err != nil {
		return err
	}
	if err := writeAll(tx, bucketNoted, c.inventoryOnly); err != nil {
		return err
	}
	if err := writeAll(tx, bucketTokens, c.tokens); err != nil {
		return err
	}
	return writeAll(tx, bucketRules, c.rules)
}

// writeAll writes records by their keys, and deletes those that are nil.
func writeAll[T any, M interface {
	*T
	proto.Message
}](tx *bbolt.Tx, bucket []byte, records map[string]M) error {
	for key, record := range records {
		// A nil pointer in an interface is not nil, so assign only existing records.
		var m proto.Message
		if record != nil {
			m = record
		}
		if err := write(tx, bucket, []byte(key), m); err != nil {
			return err
		}
	}
	return nil
}

// write puts the record m under key, or deletes the key when m is nil.
func write(tx *bbolt.Tx, bucket, key []byte, m proto.Message) error {
	b := tx.Bucket(bucket)
	// Optional buckets are created on first use. A missing required bucket means corruption.
	if b == nil && !slices.ContainsFunc(buckets, func(name []byte) bool { return bytes.Equal(name, bucket) }) {
		var err error
		if b, err = digest.Create(tx, bucket); err != nil {
			return err
		}
	}

	switch {
	case b == nil:
		return fmt.Errorf("%w: bucket %s is missing", errCorrupt, bucket)
	case m == nil:
		return digest.Delete(tx, bucket, key)
	default:
		return digest.Put(tx, bucket, key, mustMarshal(m))
	}
}

// numberKey returns a key that sorts in the order of the numbers.
func numberKey(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }
