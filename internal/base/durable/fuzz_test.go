package durable

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

// A changed copy is rejected. With its header checksum recomputed it may be accepted, but must then encode to the
// same bytes.
func FuzzDecodeCopy(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	good := encodeCopy([]byte(checkedText), origin{Dir: fileID{1, 2}, File: fileID{3, 4}})
	f.Add(good, false)
	f.Add(good, true)

	f.Fuzz(func(t *testing.T, raw []byte, fixChecksum bool) {
		if n := binary.Size(copyHead{}); fixChecksum && len(raw) >= n+4 {
			raw = bytes.Clone(raw)
			binary.BigEndian.PutUint32(raw[n:], crc32.Checksum(raw[:n], castagnoli))
		}

		c, ok := decodeCopy(raw)
		switch ok = ok && c.intact(); {
		case !fixChecksum && ok != bytes.Equal(raw, good):
			t.Errorf("accepted: %t", ok)
		case ok && !bytes.Equal(encodeCopy(c.data, c.origin), raw):
			t.Errorf("decoded to %+v", c)
		}
	})
}

// If the file or its copy is intact, a read returns the content. It never returns that of a damaged copy.
func FuzzReadChecked(tf *testing.F) {
	f := testfuzz.New(tf, 200)
	path := filepath.Join(f.TempDir(), "f.json")
	err := WriteChecked(path, []byte(checkedText), 0o600)
	good, errRead := os.ReadFile(CopyPath(path))
	if err := errors.Join(err, errRead); err != nil {
		f.Fatal(err)
	}

	c, _ := decodeCopy(good)
	recognized := c.origin.File.Born != 0 // otherwise a changed file may be a later version
	f.Add(checkedText, []byte{0, 0, 9, 0})
	f.Add(checkedText, []byte{0, 0, 70, 1})

	f.Fuzz(func(t *testing.T, content string, edits []byte) {
		raw := testfuzz.Edit(good, len(good), edits)
		noError(t, os.WriteFile(path, []byte(content), 0o600), os.WriteFile(CopyPath(path), raw, 0o600))

		got, err := ReadChecked(path)
		switch {
		case err == nil && string(got) == checkedText:
		case content == checkedText, recognized && bytes.Equal(raw, good), err == nil && string(got) != content, err != nil && !errors.Is(err, ErrDamaged):
			t.Errorf("got %q, %v", got, err)
		}
	})
}
