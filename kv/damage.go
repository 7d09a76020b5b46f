package kv

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/conclave-kv/conclave/internal/storage/digest"
)

// A DamageKind says how much of a record is left, and so how it can be repaired.
type DamageKind uint8

const (
	// DamagedFile is any damage other than that of one value: a record's head, a missing or surplus
	// record, a digest, a dictionary or a page. The file must be replaced.
	DamagedFile DamageKind = iota
	// DamagedValue means that a value does not match its checksum. The rest of the record is intact.
	DamagedValue
	// MissingValue means that this member has given up its damaged copy of a value. Another member may
	// have one.
	MissingValue
	// LostValue means that no member has the value. It is part of the replicated state.
	LostValue
)

func (k DamageKind) String() string { return [...]string{"file", "value", "missing", "lost"}[k] }

// Damage is the error for data that cannot be read from a checksummed file. It matches ErrLost if its kind
// is LostValue, and ErrCorrupt otherwise. It shares no memory with the file.
type Damage struct {
	Kind DamageKind
	// Revision is the main revision of the record, or one near the damage. It is 0 if none is known.
	Revision int64
	// ID is the record's key in the key bucket. It is nil if the damage is not that of one record.
	ID []byte
	// Key is the key of the record. It is always known unless the kind is DamagedFile.
	Key []byte
	// Head is the record without its value, as an encoded mvccpb.KeyValue. It is nil if the kind is
	// DamagedFile.
	Head []byte

	cause error // of DamagedFile
}

func (d *Damage) Error() string {
	switch d.Kind {
	case DamagedValue:
		return fmt.Sprintf("the value of key %q at revision %d does not match its checksum", d.Key, d.Revision)
	case MissingValue:
		return fmt.Sprintf("the value of key %q at revision %d was damaged on this member and is not repaired yet", d.Key, d.Revision)
	case LostValue:
		return fmt.Sprintf("the value of key %q at revision %d is lost: no member has an intact copy", d.Key, d.Revision)
	}
	if d.Key != nil {
		return fmt.Sprintf("%v (key %q)", d.cause, d.Key)
	}
	return fmt.Sprint(d.cause)
}

func (d *Damage) Unwrap() []error {
	switch {
	case d.Kind == LostValue:
		return []error{ErrLost}
	case d.cause != nil:
		return []error{ErrCorrupt, d.cause}
	}
	return []error{ErrCorrupt}
}

// damagedRecord returns the error for a record that is absent, or whose head cannot be trusted.
func damagedRecord(r revision, what string) *Damage {
	return &Damage{Revision: r.main, ID: appendRevKey(nil, r), cause: fmt.Errorf("%w: record %v %s", ErrCorrupt, r, what)}
}

// damagedValue returns the error for a record with an intact head.
func damagedValue(kind DamageKind, r revision, rec record) *Damage {
	rec.value = nil
	head := rec.encode()
	return &Damage{Kind: kind, Revision: r.main, ID: appendRevKey(nil, r), Key: encodedKey(head), Head: head}
}

// damageIn returns the Damage in err, or nil.
func damageIn(err error) *Damage {
	if err == nil {
		return nil
	}
	var d *Damage
	errors.As(err, &d)
	return d
}

// valueDamageIn returns the Damage in err if it concerns only one value, and otherwise nil.
func valueDamageIn(err error) *Damage {
	if d := damageIn(err); d != nil && d.Kind != DamagedFile {
		return d
	}
	return nil
}

// withKey adds the key, which the index knows, to the Damage in err.
func withKey(err error, key []byte) error {
	if d := damageIn(err); d != nil && d.Key == nil {
		d.Key = bytes.Clone(key)
	}
	return err
}

// asDamage turns any sign of corruption in a checksummed file into a Damage. Other errors stay as they are.
func asDamage(err error) error {
	if damageIn(err) == nil && (errors.Is(err, ErrCorrupt) || errors.Is(err, digest.ErrMismatch)) {
		return &Damage{cause: err}
	}
	return err
}

// report passes the damage in an error of reading the file to Options.OnDamage. It returns the error for
// the reader.
func (s *Store) report(err error) error {
	if err == nil || !s.checksummed.Load() {
		return err
	}
	err = asDamage(err)
	if d := damageIn(err); d != nil && s.opts.OnDamage != nil {
		(*s.opts.OnDamage)(d)
	}
	return err
}
