package wal

import (
	"os"
	"testing"
)

// copyTree copies a directory as a crash leaves it.
func copyTree(t testing.TB, from, to string) {
	t.Helper()
	must(t, os.CopyFS(to, os.DirFS(from)))
}
