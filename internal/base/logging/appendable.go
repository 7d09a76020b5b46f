package logging

import (
	"bytes"
	"fmt"
	"io"
	"os"

	"github.com/conclave-kv/conclave/internal/base/lazy"
	"github.com/conclave-kv/conclave/internal/base/textfile"
)

const (
	headSize = 4096

	// A bbolt file has its magic number after the header of its first page.
	boltMagic       = "\xed\xda\x0c\xed"
	boltMagicOffset = 16
	gzipMagic       = "\x1f\x8b"
	ageMagic        = "age-encryption.org/"
)

// keyFile matches PEM or an age key, after empty lines and comments.
var keyFile = lazy.Regexp(`^((#.*)?\n)*(-----BEGIN |AGE-SECRET-KEY-|age1)`)

// checkAppendable rejects an existing file of conclave's that log lines would damage. It cannot require
// text instead, because a crash or a truncation leaves NUL bytes in a log.
func checkAppendable(name string) error {
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() {
		return nil //nolint:nilerr // opening the file reports it
	}
	f, err := os.Open(name)
	if err != nil {
		return nil //nolint:nilerr // a log may be write-only
	}
	defer f.Close() //nolint:errcheck // it was only read

	head, _ := io.ReadAll(io.LimitReader(f, headSize))
	if kind := protectedKind(head); kind != "" {
		return fmt.Errorf("cannot append a log to %q (the file is %s): specify another file", name, kind)
	}
	return nil
}

// protectedKind describes the file that begins with head, or returns "" if it may be a log.
func protectedKind(head []byte) string {
	switch {
	case len(head) > boltMagicOffset && bytes.HasPrefix(head[boltMagicOffset:], []byte(boltMagic)):
		return "a snapshot or database"
	case bytes.HasPrefix(head, []byte(gzipMagic)), bytes.HasPrefix(head, []byte(ageMagic)):
		return "compressed or encrypted"
	case keyFile().MatchString(textfile.Tidy(textfile.Unchecked(head))):
		return "a key, certificate or cluster secret"
	}
	return ""
}
