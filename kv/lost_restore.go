package kv

import (
	"bytes"

	"go.etcd.io/bbolt"
)

// A running cluster never takes a loss back, because the loss has decided the results of requests. The
// functions here change a file from which a new cluster is restored.

// LostIn returns the records whose values are lost in a file, as View.Lost does.
func LostIn(tx *bbolt.Tx) ([]*Damage, error) {
	lost, err := loadLost(tx)
	return (&View{state{lost: lost}}).Lost(), err
}

// RestoreLost makes lost values readable: those that the file still has, and those in copies, which has
// verified records in their plain form by ID. It ignores a copy that is that of another record.
func RestoreLost(tx *bbolt.Tx, copies map[string][]byte) error {
	lost, err := loadLost(tx)
	if len(lost) == 0 {
		return err
	}
	w, err := NewRecordWriter(tx, nil)
	if err != nil {
		return err
	}
	var left lostList
	for _, rec := range lost {
		id := appendRevKey(nil, rec.revision)
		d, err := valueDamageAt(tx, id)
		var e envelope
		if plain := copies[string(id)]; d != nil && e.decode(plain) && bytes.Equal(e.head(), rec.head) {
			err = w.Put(id, plain) // replacing a record changes no digest
		} else if d != nil {
			left = append(left, rec)
		}
		if err != nil {
			return err
		}
	}
	return left.write(tx)
}

// ForgetEarlierLost gives an empty value to each lost record whose key was overwritten or deleted since. The
// caller compacts the whole history in the same transaction, so that no read reaches them.
func ForgetEarlierLost(tx *bbolt.Tx) error {
	lost, err := LostIn(tx)
	if len(lost) == 0 {
		return err
	}
	newest, heads := map[string]*Damage{}, map[string][]byte{}
	for _, d := range lost {
		newest[string(d.Key)], heads[string(d.ID)] = d, d.Head
	}
	err = WalkRecords(tx, lost[0].ID, func(id, stored []byte) (bool, error) {
		if key, _ := StoredKey(stored); newest[string(key)] != nil && bytes.Compare(id, newest[string(key)].ID) > 0 {
			delete(newest, string(key))
		}
		return len(newest) > 0, nil
	})
	if err != nil {
		return err
	}
	for _, d := range newest {
		delete(heads, string(d.ID))
	}
	return RestoreLost(tx, heads)
}
