package digest

import "bytes"

// The layout of the table, for readers of a file that bbolt cannot open.
const (
	RowsBucket  = "checksums" // has the rows
	TotalBucket = "total"     // has the total as its only record
)

// Encode returns a Sum as the table stores it.
func Encode(s Sum) []byte { return s.encode() }

// Decode is the inverse of Encode.
func Decode(v []byte) (s Sum, ok bool) { return decode(v) }

// RowOf returns the name of a bucket's row.
func RowOf(bucket []byte) []byte { return rowName(bucket) }

// BucketOf is the inverse of RowOf. ok is false for the row of a block of revisions.
func BucketOf(row []byte) (bucket []byte, ok bool) { return bytes.CutPrefix(row, []byte(bucketPrefix)) }
