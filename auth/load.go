package auth

import (
	"encoding/binary"
	"fmt"
	"slices"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Open loads a Store from the state file. Missing buckets count as empty. The Store keeps nothing
// of the transaction.
func Open(tx *bbolt.Tx) (*Store, error) {
	v := &View{revision: 1, tokens: &tokenTable{}, enabled: EnabledIn(tx)}
	if b := tx.Bucket(bucketAuth); b != nil {
		for _, n := range []struct {
			key  []byte
			keep func(uint64)
		}{
			{keyRevision, func(n uint64) { v.revision = max(n, 1) }},
			{keyFloor, func(n uint64) { v.minRevision = n }},
			{keySwept, func(n uint64) { v.lastSweep = int64(n) }},
		} {
			if raw := b.Get(n.key); len(raw) == 8 {
				n.keep(binary.BigEndian.Uint64(raw))
			} else if raw != nil {
				return nil, fmt.Errorf("%w: %s of %d bytes", errCorrupt, n.key, len(raw))
			}
		}
	}

	s := &Store{view: v, tokensOf: make(map[string][]TokenHash)}
	// Roles come before users, whose permissions are derived from them.
	for _, l := range []struct {
		bucket []byte
		load   func(k, value []byte) error
	}{{bucketRoles, v.loadRole}, {bucketUsers, v.loadUser}, {bucketTokens, s.loadToken}, {bucketLimits, v.loadLimit}} {
		b := tx.Bucket(l.bucket)
		if b == nil {
			continue
		}

		err := b.ForEach(func(k, value []byte) error {
			if err := l.load(k, value); err != nil {
				return fmt.Errorf("%w: bucket %s, key %q: %w", errCorrupt, l.bucket, k, err)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return s, nil
}

func (v *View) loadRole(k, value []byte) error {
	var m authpb.Role
	if err := proto.Unmarshal(value, &m); err != nil {
		return err
	}

	r := &Role{name: string(k), perms: m.GetKeyPermission(), grant: grantOf(m.GetKeyPermission())}
	extra, err := parseExtraFields(m.ProtoReflect().GetUnknown())
	if err != nil {
		return err
	}
	r.modRevision = v.revisionField(extra, fieldChanged)
	r.privileges, err = conclavepb.RightsOf(&m)
	v.roles.Set(r.name, r)
	return err
}

func (v *View) loadUser(k, value []byte) error {
	var m authpb.User
	if err := proto.Unmarshal(value, &m); err != nil {
		return err
	}

	u := &User{name: string(k), password: m.GetPassword(), roles: m.GetRoles(), options: m.GetOptions()}
	slices.Sort(u.roles)
	extra, err := parseExtraFields(m.ProtoReflect().GetUnknown())
	u.modRevision = v.revisionField(extra, fieldChanged)
	u.credentialRev = v.revisionField(extra, fieldCredential)
	v.derive(u)
	v.setUser(u)
	return err
}

// revisionField returns the revision in an additional field. A record from etcd lacks the field: its
// revision may be any up to the newest, which is returned.
func (v *View) revisionField(extra map[protowire.Number]uint64, field protowire.Number) uint64 {
	if n, ok := extra[field]; ok {
		return n
	}
	return v.revision
}

// loadToken loads one token. The key is its hash; the value is an 8-byte deadline followed by the user name.
func (s *Store) loadToken(k, value []byte) error {
	if len(k) != len(TokenHash{}) || len(value) < 8 {
		return fmt.Errorf("a record of %d bytes", len(value))
	}

	h := TokenHash(k)
	t := Token{User: string(value[8:]), Deadline: int64(binary.BigEndian.Uint64(value))}
	if s.view.tokens[h[0]] == nil {
		s.view.tokens[h[0]] = make(map[TokenHash]Token)
	}
	s.view.tokens[h[0]][h] = t
	s.tokensOf[t.User] = append(s.tokensOf[t.User], h)
	return nil
}

// parseExtraFields returns the additional fields of a record that are numbers.
func parseExtraFields(unknown []byte) (map[protowire.Number]uint64, error) {
	fields := make(map[protowire.Number]uint64)
	for b := unknown; len(b) > 0; {
		field, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return nil, protowire.ParseError(n)
		}
		b = b[n:]
		if n = protowire.ConsumeFieldValue(field, kind, b); n < 0 {
			return nil, protowire.ParseError(n)
		}
		if kind == protowire.VarintType {
			fields[field], _ = protowire.ConsumeVarint(b)
		}
		b = b[n:]
	}
	return fields, nil
}
