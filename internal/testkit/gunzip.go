package testkit

import (
	"compress/gzip"
	"io"
	"os"
	"testing"
)

// Gunzip returns the decompressed contents of a gzip file.
func Gunzip(t testing.TB, path string) []byte {
	t.Helper()
	file, err := os.Open(path)
	Must(t, err)
	defer file.Close()

	reader, err := gzip.NewReader(file)
	Must(t, err)
	data, err := io.ReadAll(reader)
	Must(t, err)
	return data
}
