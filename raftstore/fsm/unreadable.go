package fsm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/kv"
)

// unreadable lists the records of a file whose values are damaged, missing or lost.
type unreadable []*kv.Damage

// maxKeysInMessage is how many keys a message names.
const maxKeysInMessage = 10

// NameValues names the keys and revisions of the first few values, for a message.
func NameValues(u []*kv.Damage) string {
	var names []string
	for _, d := range u[:min(len(u), maxKeysInMessage)] {
		names = append(names, fmt.Sprintf("%.200q at revision %d", d.Key, d.Revision))
	}
	if len(u) > maxKeysInMessage {
		names = append(names, fmt.Sprintf("and %d more", len(u)-maxKeysInMessage))
	}
	return strings.Join(names, ", ")
}

// ofKind returns the records with one of the kinds.
func (u unreadable) ofKind(kinds ...kv.DamageKind) unreadable {
	return slices.DeleteFunc(slices.Clone(u), func(d *kv.Damage) bool { return !slices.Contains(kinds, d.Kind) })
}

// err returns nil if the list is empty. Otherwise the error matches kv.ErrCorrupt if a repair may still
// restore a value, and kv.ErrLost if all are lost.
func (u unreadable) err() error {
	if repairable := u.ofKind(kv.DamagedValue, kv.MissingValue); len(repairable) > 0 {
		return unreadableError{"values are damaged in this copy of the database: " + NameValues(repairable) + "; use another member, or wait for the repair", repairable[0]}
	}
	if len(u) > 0 {
		return unreadableError{"values are lost: " + NameValues(u) + "; overwrite or delete these keys, then compact the history (an earlier backup may have the values)", u[0]}
	}
	return nil
}

type unreadableError struct {
	text  string
	first *kv.Damage
}

func (e unreadableError) Error() string { return e.text }

func (e unreadableError) Unwrap() error { return e.first }
