package digest

import (
	"bytes"
	"errors"
	"fmt"

	"go.etcd.io/bbolt"
)

// The buckets of this package. Either one marks a file as checksummed. Their names sort far apart,
// so that one damaged name in the list of buckets cannot hide both from a binary search.
const (
	RowsBucket  = "checksums" // has the rows
	TotalBucket = "total"     // has the total as its only record
)

var (
	bucketRows  = []byte(RowsBucket)
	bucketTotal = []byte(TotalBucket)
	keyTotal    = []byte("rows")
)

// ErrMismatch means that a file does not match its digests. Such errors are of type *Error.
var ErrMismatch = errors.New("checksum mismatch")

// An Error says which bucket does not match its digest.
type Error struct {
	// Bucket is the damaged bucket. It is empty if the table of digests is damaged.
	Bucket string
	// Detail describes the mismatch. It contains no keys or values.
	Detail string
}

func (e *Error) Error() string {
	if e.Bucket == "" {
		return fmt.Sprintf("%v in the table of digests: %s", ErrMismatch, e.Detail)
	}
	return fmt.Sprintf("%v in bucket %q: %s", ErrMismatch, e.Bucket, e.Detail)
}

func (e *Error) Unwrap() error { return ErrMismatch }

// Enabled reports whether a file is checksummed.
func Enabled(tx *bbolt.Tx) bool { return tx.Bucket(bucketRows) != nil || tx.Bucket(bucketTotal) != nil }

// Enable makes a new file checksummed. The file must not have any buckets yet.
func Enable(tx *bbolt.Tx) error {
	if name, _ := tx.Cursor().First(); name != nil {
		return errors.New("only an empty file can get digests")
	}
	if _, err := tx.CreateBucket(bucketRows); err != nil {
		return err
	}
	total, err := tx.CreateBucket(bucketTotal)
	if err != nil {
		return err
	}
	return total.Put(keyTotal, Sum{}.Encode())
}

// NewFile creates an empty checksummed file. A state machine that opens it keeps it checksummed at
// any feature level, which tests rely on.
func NewFile(path string) error {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: 1, NoFreelistSync: true})
	if err != nil {
		return err
	}
	return errors.Join(db.Update(Enable), db.Close())
}

// Owns reports whether a bucket belongs to this package. Such a bucket is not part of the state.
// Do not copy it to a file that is written record by record: that file computes its own digests.
func Owns(bucket []byte) bool {
	return bytes.Equal(bucket, bucketRows) || bytes.Equal(bucket, bucketTotal)
}

func rowsOf(tx *bbolt.Tx) (*bbolt.Bucket, error) {
	if rows := tx.Bucket(bucketRows); rows != nil {
		return rows, nil
	}
	return nil, &Error{Detail: "it is missing"}
}

// total returns the stored digest of all rows of a checksummed file.
func total(tx *bbolt.Tx) (Sum, error) {
	if b := tx.Bucket(bucketTotal); b != nil {
		if sum, ok := Decode(b.Get(keyTotal)); ok {
			return sum, nil
		}
	}
	return Sum{}, &Error{Detail: "its total is missing"}
}

// Row returns a row of a checksummed file. A row that does not exist is the zero Sum.
func Row(tx *bbolt.Tx, name []byte) (Sum, error) {
	rows, err := rowsOf(tx)
	if err != nil {
		return Sum{}, err
	}
	v := rows.Get(name)
	if v == nil {
		return Sum{}, nil
	}
	return decodeRow(name, v)
}

func decodeRow(name, v []byte) (Sum, error) {
	sum, ok := Decode(v)
	if !ok {
		return Sum{}, &Error{Detail: fmt.Sprintf("row %.32x has %d bytes", name, len(v))}
	}
	return sum, nil
}

// RowsFrom calls fn for the rows whose names begin with prefix, in order, from the first name that is not
// less than from. The name is only valid during the transaction.
func RowsFrom(tx *bbolt.Tx, prefix, from []byte, fn func(name []byte, sum Sum) error) error {
	rows, err := rowsOf(tx)
	if err != nil {
		return err
	}

	var last []byte
	c := rows.Cursor()
	for name, v := c.Seek(from); name != nil && bytes.HasPrefix(name, prefix); name, v = c.Next() {
		if bytes.Compare(name, last) <= 0 {
			return &Error{Detail: "its rows are out of order"}
		}
		sum, err := decodeRow(name, v)
		if err != nil {
			return err
		}
		if err := fn(name, sum); err != nil {
			return err
		}
		last = name
	}
	return nil
}

// Adjust applies a difference to a row of a checksummed file, and updates the total. It removes a
// row that becomes empty. Names that begin with 'b' are reserved for the rows of buckets.
func Adjust(tx *bbolt.Tx, name []byte, delta Sum) error {
	if delta == (Sum{}) {
		return nil
	}
	if err := guard(tx, bucketRows, name, true); err != nil {
		return err
	}

	old, err := Row(tx, name)
	if err != nil {
		return err
	}
	total, err := total(tx)
	if err != nil {
		return err
	}

	if old != (Sum{}) {
		total.Remove(Hash(name, old.Encode()))
	}
	if sum := old.Plus(delta); sum == (Sum{}) {
		err = tx.Bucket(bucketRows).Delete(name)
	} else {
		v := sum.Encode()
		total.Add(Hash(name, v))
		err = tx.Bucket(bucketRows).Put(name, v)
	}
	if err != nil {
		return err
	}
	return tx.Bucket(bucketTotal).Put(keyTotal, total.Encode())
}

// VerifyRows checks the rows of a checksummed file against their total.
func VerifyRows(tx *bbolt.Tx) error {
	want, err := total(tx)
	if err != nil {
		return err
	}
	var got Sum
	err = RowsFrom(tx, nil, nil, func(name []byte, sum Sum) error {
		got.Add(Hash(name, sum.Encode()))
		return nil
	})
	if err == nil && got != want {
		return &Error{Detail: "its rows do not match their total"}
	}
	return err
}
