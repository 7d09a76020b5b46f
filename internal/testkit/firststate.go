package testkit

import (
	"os"
	"path/filepath"
	"testing"
)

// WriteOpenState writes a file for --first-state with which a cluster begins without users, and with authentication
// off. It returns the file's path.
func WriteOpenState(t testing.TB, dir string) string {
	t.Helper()
	path := filepath.Join(dir, "open.yaml")
	Must(t, os.WriteFile(path, []byte("version: 1\nauthentication: off\n"), 0o644))
	return path
}
