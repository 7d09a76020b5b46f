package vault_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/conclave-kv/conclave/internal/base/textfile"
	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
	"github.com/conclave-kv/conclave/pki/pkitest"
	"github.com/conclave-kv/conclave/pki/vault"
)

// patternKey consists of 32 times the byte 0x42.
const patternKey = "AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX"

// A changed key file is rejected without quoting the key, or has the same key and remembers an eviction.
func FuzzLoadHostKey(tf *testing.F) {
	f := testfuzz.New(tf, 150)
	path := filepath.Join(f.TempDir(), "key")
	id, err := age.ParseX25519Identity(patternKey)
	if err != nil {
		f.Fatal(err)
	}

	const good = "# A key.\n" + patternKey + "\n#distrusted d 2\n#distrusted-key d 2 ab\n#replaced-key d 0 cd\n"
	f.Add([]byte(good))
	f.Add(append([]byte("\xff\xfe"), textfile.EncodeAppend([]byte("\xff\xfe"), good)...)) // UTF-16

	f.Fuzz(func(t *testing.T, text []byte) {
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}

		k, err := vault.LoadHostKey(path)
		recovery, errRecovery := vault.LoadRecoveryKey(path)
		if failed := errors.Join(err, errRecovery); failed != nil {
			// Both loaders must fail, only for a changed file, and without quoting the key.
			if err == nil || errRecovery == nil || string(text) == good || strings.Contains(failed.Error(), "GFPYYSJZ") {
				t.Error(failed)
			}
			return
		}
		if want := id.Recipient().String(); k.Recipient() != want || recovery.Recipient() != want {
			t.Errorf("accepted as %v and %v", k, recovery)
		}

		if err := k.DistrustKeys("d", 3, []byte("id")); err != nil {
			t.Fatal(err)
		}
		reloaded, err := vault.LoadHostKey(path)
		if err != nil {
			t.Fatal(err)
		}
		if _, distrusted := reloaded.Marked("d", []byte("id")); !distrusted || reloaded.Distrusted("d") < k.Distrusted("d") {
			t.Error("the eviction is forgotten")
		}

		// Appending completes a truncated UTF-16 character, which can restore the end of an earlier record.
		if textfile.Check(text) == nil && reloaded.Distrusted("d") > k.Distrusted("d") {
			t.Error("the file has gained an eviction that was never recorded")
		}
	})
}

// A sealed text opens only unchanged.
func FuzzUnseal(tf *testing.F) {
	f := testfuzz.New(tf, 200)
	s := pkitest.NewSecret(f)
	good, err := s.Seal("purpose", []byte("plain"))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(good, "purpose")
	f.Fuzz(func(t *testing.T, sealed []byte, context string) {
		plain, err := s.Unseal(context, sealed)
		if same := bytes.Equal(sealed, good) && context == "purpose"; (same && string(plain) != "plain") || (!same && !errors.Is(err, vault.ErrUnseal)) {
			t.Errorf("got %q, %v", plain, err)
		}
	})
}
