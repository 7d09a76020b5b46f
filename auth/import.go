package auth

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Import replaces all users and roles by those of another cluster. Users that did not change
// keep their revision, and so their tokens. After an error nothing has changed.
func (s *Store) Import(r *conclavepb.FollowUsers) error {
	current := s.Current()
	next := &View{enabled: r.GetEnabled(), revision: max(r.GetRevision(), current.revision), minRevision: current.minRevision}

	for _, value := range r.GetRoles() {
		if err := next.importRecord(value, new(authpb.Role), next.loadRole); err != nil {
			return err
		}
	}
	for name, role := range next.roles.All() {
		if old := current.Role(name); old != nil && slices.EqualFunc(old.perms, role.perms, samePermission) && slices.Equal(old.privileges, role.privileges) {
			role.modRevision = old.modRevision
		}
	}

	for _, value := range r.GetUsers() {
		if err := next.importRecord(value, new(authpb.User), next.loadUser); err != nil {
			return err
		}
	}
	for name, u := range next.users.All() {
		if old := current.User(name); old != nil && old.HasPassword() == u.HasPassword() && bytes.Equal(old.password, u.password) {
			u.credentialRev = old.credentialRev
			if slices.Equal(old.roles, u.roles) {
				u.modRevision = old.modRevision
			}
		}
	}

	s.replace(next)
	return nil
}

func samePermission(a, b *authpb.Permission) bool { return proto.Equal(a, b) }

// importRecord loads a record, whose key is the name in it.
func (v *View) importRecord(value []byte, m interface {
	proto.Message
	GetName() []byte
}, load func(k, value []byte) error) error {
	if err := proto.Unmarshal(value, m); err != nil || len(m.GetName()) == 0 {
		return fmt.Errorf("%w: imported user or role", errCorrupt)
	}
	return load(m.GetName(), value)
}

// replace replaces the whole state by next, except for tokens that are still valid.
func (s *Store) replace(next *View) {
	current := s.Current()
	if current.enabled && !next.enabled {
		next.minRevision = next.revision
		s.dropTokens(func(Token) bool { return true })
	}

	for name, old := range current.users.All() {
		if u := next.User(name); u == nil || u.credentialRev != old.credentialRev {
			s.dropUserTokens(name)
		}
		if next.User(name) == nil {
			s.openDraft()
			s.changes.users[name] = nil
		}
	}

	d := s.openDraft()
	for name := range current.roles.All() {
		if next.Role(name) == nil {
			s.changes.roles[name] = nil
		}
	}

	d.enabled = next.enabled
	d.revision = next.revision
	d.minRevision = next.minRevision
	d.users = next.users
	d.roles = next.roles
	d.usersOf = next.usersOf
	for _, u := range d.users.All() {
		d.derive(u)
		s.changes.size += len(u.name) + len(u.password) + recordBytes
	}

	s.changes.settings = true
	maps.Insert(s.changes.users, d.users.All())
	maps.Insert(s.changes.roles, d.roles.All())
}

// UsersIn reads the users and roles of a state file of conclave or etcd, unchanged. The result is
// valid until the transaction ends.
func UsersIn(tx *bbolt.Tx) *conclavepb.FollowUsers {
	r := &conclavepb.FollowUsers{Enabled: EnabledIn(tx)}
	if b := tx.Bucket(bucketAuth); b != nil {
		if v := b.Get(keyRevision); len(v) == 8 {
			r.Revision = binary.BigEndian.Uint64(v)
		}
	}

	for _, l := range []struct {
		bucket []byte
		to     *[][]byte
	}{{bucketUsers, &r.Users}, {bucketRoles, &r.Roles}} {
		if b := tx.Bucket(l.bucket); b != nil {
			c := b.Cursor()
			for k, v := c.First(); k != nil; k, v = c.Next() {
				*l.to = append(*l.to, v)
			}
		}
	}
	return r
}
