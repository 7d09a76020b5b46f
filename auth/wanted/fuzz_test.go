package wanted

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

// An accepted file that declares its roles can be applied completely to a new cluster. An error never contains a hash.
func FuzzParse(tf *testing.F) {
	f := testfuzz.New(tf, 400)
	db, err := bbolt.Open(filepath.Join(f.TempDir(), "db"), 0o600, &bbolt.Options{NoSync: true})
	if err != nil {
		f.Fatal(err)
	}
	defer db.Close()

	f.Add(firstFile)
	f.Add(secondFile)
	f.Add(withRule(""))
	f.Add(fileHeader + "roles:\n- name: a\n  rights: [issue client app-* max 5, issue server *.example.com max 1]\n  permissions:\n" +
		"  - {access: write, range: [a, \"\"]}\n  - {access: read, prefix: !!binary /w==}\n  - {access: read, range: [\"\\0\", \"\\x01\"]}\n")
	f.Add(fileHeader + "roles:\n- name: !!binary YWJj\nlimits:\n- {role: abc, reads: 10, bytes: 5MiB}\n- {prefix: '', writes: 1, report-only: true}\n- {user: b, reads: 1}\n")
	f.Add(fileHeader + "users:\n- {name: a, password-hash:" + hash + "}\n")
	f.Add(fileHeader + "users:\n- {name: a password-hash:" + hash + "}\n")

	f.Fuzz(func(t *testing.T, text string) {
		want, err := Parse([]byte(text))
		if err != nil {
			if !errors.Is(err, ErrInvalid) || strings.Contains(err.Error(), hash) {
				t.Error(err)
			}
			return
		}

		if len(want.undeclaredRoles) > 0 {
			return
		}

		var s *auth.Store
		if err := db.View(func(tx *bbolt.Tx) (err error) { s, err = auth.Open(tx); return err }); err != nil {
			t.Fatal(err)
		}
		applyFile(t, s, text, true)
		if s.Current().Enabled() != want.Authentication {
			t.Errorf("authentication is not %t", want.Authentication)
		}
	})
}

func FuzzParseBytes(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	for _, seed := range []string{"1000", "500KiB", "10 MB", "8589934591GiB"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		n, _ := ParseBytes(text)
		if reparsed, err := ParseBytes(formatBytes(n)); err != nil || reparsed != n || int64(n) < 0 {
			t.Errorf("%d became %d, %v", n, reparsed, err)
		}
	})
}
