package auth

import (
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/digest"
)

// maxLimits bounds the limits, because each request may be compared with all of them.
const maxLimits = 1000

// Limits are the rate limits of a View, sorted by subject. They are immutable, and a nil Limits is empty. A
// limit applies to a name, so it stays when the user or role is deleted.
type Limits struct{ list []*conclavepb.Limit }

// All returns the limits. The caller must not change them.
func (l *Limits) All() []*conclavepb.Limit {
	if l == nil {
		return nil
	}
	return l.list
}

// Limits returns the rate limits, nil if there are none.
func (v *View) Limits() *Limits { return v.limits }

// subjectKey returns the key of a subject in the state file, "" for an invalid subject.
func subjectKey(s *conclavepb.LimitSubject) string {
	switch of := s.GetOf().(type) {
	case *conclavepb.LimitSubject_User:
		return "user " + of.User
	case *conclavepb.LimitSubject_Role:
		return "role " + of.Role
	case *conclavepb.LimitSubject_Prefix:
		return "prefix " + string(of.Prefix)
	}
	return ""
}

func compareLimits(a *conclavepb.Limit, key string) int {
	return strings.Compare(subjectKey(a.GetSubject()), key)
}

// Find returns the limit for exactly a subject, nil if there is none.
func (l *Limits) Find(s *conclavepb.LimitSubject) *conclavepb.Limit {
	if i, found := slices.BinarySearchFunc(l.All(), subjectKey(s), compareLimits); found {
		return l.list[i]
	}
	return nil
}

// checkSubject checks the subject of a new limit. A role must exist. A user need not, because the
// name may be that in a certificate.
func (v *View) checkSubject(s *conclavepb.LimitSubject) error {
	if len(subjectKey(s)) > maxName {
		return ErrNameTooLong
	}
	switch of := s.GetOf().(type) {
	case nil:
		return ErrLimitEmpty
	case *conclavepb.LimitSubject_User:
		return checkName(of.User, ErrUserEmpty)
	case *conclavepb.LimitSubject_Role:
		if v.Role(of.Role) == nil {
			return ErrRoleNotFound
		}
	}
	return nil
}

// SetLimit adds a limit, or replaces the one for the same subject. Errors: ErrLimitEmpty,
// ErrTooManyLimits, ErrUserEmpty, ErrNameTooLong, ErrRoleNotFound.
func (s *Store) SetLimit(r *conclavepb.Limit) error {
	v := s.Current()
	if r.GetReads() == 0 && r.GetWrites() == 0 && r.GetBytes() == 0 {
		return ErrLimitEmpty
	}
	if err := v.checkSubject(r.GetSubject()); err != nil {
		return err
	}

	list := slices.Clone(v.limits.All())
	i, found := slices.BinarySearchFunc(list, subjectKey(r.GetSubject()), compareLimits)
	switch {
	case found:
		list[i] = r
	case len(list) >= maxLimits:
		return ErrTooManyLimits
	default:
		list = slices.Insert(list, i, r)
	}

	s.putLimits(list, r.GetSubject(), r)
	return nil
}

// RemoveLimit removes the limit for a subject. Error: ErrLimitNotFound.
func (s *Store) RemoveLimit(r *conclavepb.RemoveLimitRequest) error {
	list := s.Current().limits.All()
	i, found := slices.BinarySearchFunc(list, subjectKey(r.GetSubject()), compareLimits)
	if !found {
		return ErrLimitNotFound
	}
	s.putLimits(slices.Delete(slices.Clone(list), i, i+1), r.GetSubject(), nil)
	return nil
}

func (s *Store) putLimits(list []*conclavepb.Limit, changed *conclavepb.LimitSubject, to *conclavepb.Limit) {
	d := s.openDraft()
	d.limits = nil
	if len(list) > 0 {
		d.limits = &Limits{list}
	}
	key := subjectKey(changed)
	s.changes.limits[key] = to
	s.changes.size += len(key) + recordBytes
}

// bucketLimits exists from the first limit on.
var bucketLimits = []byte("conclave_limits") // subjectKey: conclavepb.Limit

func writeLimits(tx *bbolt.Tx, limits map[string]*conclavepb.Limit) error {
	if len(limits) == 0 {
		return nil
	}
	if _, err := digest.Create(tx, bucketLimits); err != nil {
		return err
	}
	for key, limit := range limits {
		err := writeRecord(tx, bucketLimits, []byte(key), limit != nil, func() ([]byte, error) {
			return proto.MarshalOptions{Deterministic: true}.Marshal(limit)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// loadLimit reads what writeLimits wrote. The bucket is in the order of the list.
func (v *View) loadLimit(k, value []byte) error {
	var l conclavepb.Limit
	if err := proto.Unmarshal(value, &l); err != nil {
		return err
	}
	if subjectKey(l.GetSubject()) != string(k) {
		return fmt.Errorf("it is a limit for %q", subjectKey(l.GetSubject()))
	}
	if v.limits == nil {
		v.limits = &Limits{}
	}
	v.limits.list = append(v.limits.list, &l)
	return nil
}
