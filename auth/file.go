package auth

import (
	"encoding/binary"
	"errors"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/digest"
)

// The buckets. All but the last are etcd's. etcd keeps unknown keys in the first one.
var (
	bucketAuth   = []byte("auth")
	bucketUsers  = []byte("authUsers")
	bucketRoles  = []byte("authRoles")
	bucketTokens = []byte("conclave_auth_tokens") // hash: deadline, 8 bytes big-endian, and user

	keyEnabled  = []byte("authEnabled")
	keyRevision = []byte("authRevision")
	keyFloor    = []byte("conclaveFloor")
	keySwept    = []byte("conclaveSwept")
)

// Additional fields in authpb.User and authpb.Role. They are always written: a record without
// them is from etcd.
const (
	fieldChanged    protowire.Number = 7000
	fieldCredential protowire.Number = 7001
)

// errCorrupt means that no member can have written a record like this.
var errCorrupt = errors.New("auth: damaged record")

// ForgetTokens deletes all tokens from a state file that becomes another cluster's. Users log in
// to that cluster again.
func ForgetTokens(tx *bbolt.Tx) error {
	return digest.Drop(tx, bucketTokens)
}

// EnabledIn reports whether authentication is on in a state file.
func EnabledIn(tx *bbolt.Tx) bool {
	b := tx.Bucket(bucketAuth)
	return b != nil && string(b.Get(keyEnabled)) == "\x01"
}

// Changes are the difference between two Views, to be written to the state file.
type Changes struct {
	view     *View
	settings bool // revision, floor, or whether it is enabled
	swept    bool
	users    map[string]*User // nil: removed
	roles    map[string]*Role
	tokens   map[TokenHash]*Token
	limits   map[string]*conclavepb.Limit // by subjectKey; nil: removed
	size     int
}

// Bytes estimates how much memory the changes take.
func (c *Changes) Bytes() int { return c.size }

func newChanges() *Changes {
	return &Changes{users: make(map[string]*User), roles: make(map[string]*Role), tokens: make(map[TokenHash]*Token), limits: make(map[string]*conclavepb.Limit)}
}

// Write writes the changes to the state file, and creates missing buckets.
// last is the last Changes that the transaction writes, which may be c. Write skips the roles that
// the following Changes replace, because a role is one record with all its permissions.
func (c *Changes) Write(tx *bbolt.Tx, last *Changes) error {
	for _, name := range [][]byte{bucketAuth, bucketUsers, bucketRoles, bucketTokens} {
		if _, err := digest.Create(tx, name); err != nil {
			return err
		}
	}

	var errs []error
	put := func(key, value []byte) error { return digest.Put(tx, bucketAuth, key, value) }
	if c.settings {
		enabled := []byte{0}
		if c.view.enabled {
			enabled[0] = 1
		}
		errs = append(errs, put(keyEnabled, enabled), put(keyRevision, encodeUint64(c.view.revision)), put(keyFloor, encodeUint64(c.view.minRevision)))
	}
	if c.swept {
		errs = append(errs, put(keySwept, encodeUint64(uint64(c.view.lastSweep))))
	}

	for name, u := range c.users {
		errs = append(errs, writeRecord(tx, bucketUsers, []byte(name), u != nil, u.encode))
	}
	for name, r := range c.roles {
		if final := last.view.Role(name); final != nil && final != r {
			continue
		}
		errs = append(errs, writeRecord(tx, bucketRoles, []byte(name), r != nil, r.encode))
	}
	for h, t := range c.tokens {
		errs = append(errs, writeRecord(tx, bucketTokens, h[:], t != nil, t.encode))
	}
	return errors.Join(append(errs, writeLimits(tx, c.limits))...)
}

func writeRecord(tx *bbolt.Tx, bucket, key []byte, exists bool, encode func() ([]byte, error)) error {
	if !exists {
		return digest.Delete(tx, bucket, key)
	}
	value, err := encode()
	if err != nil {
		return err
	}
	return digest.Put(tx, bucket, key, value)
}

func encodeUint64(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

func (u *User) encode() ([]byte, error) {
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(&authpb.User{
		Name: []byte(u.name), Password: u.password, Roles: u.roles, Options: u.options,
	})
	b = protowire.AppendVarint(protowire.AppendTag(b, fieldChanged, protowire.VarintType), u.modRevision)
	return protowire.AppendVarint(protowire.AppendTag(b, fieldCredential, protowire.VarintType), u.credentialRev), err
}

func (r *Role) encode() ([]byte, error) {
	m := &authpb.Role{Name: []byte(r.name), KeyPermission: r.perms}
	m.ProtoReflect().SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, fieldChanged, protowire.VarintType), r.modRevision))
	if err := conclavepb.AddRights(m, r.privileges); err != nil {
		return nil, err
	}
	return proto.MarshalOptions{Deterministic: true}.Marshal(m)
}

func (t *Token) encode() ([]byte, error) {
	return append(encodeUint64(uint64(t.Deadline)), t.User...), nil
}
