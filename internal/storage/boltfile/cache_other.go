//go:build !linux

package boltfile

import "go.etcd.io/bbolt"

// Unmap does nothing here. The kernel decides which pages stay mapped.
func Unmap(*bbolt.Tx) error { return nil }

// Reload does nothing here, so a scrub may verify the page cache instead of the disk.
func Reload(*bbolt.Tx, string, int64, int64, []byte) int64 { return 0 }
