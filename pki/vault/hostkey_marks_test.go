package vault_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/pki/vault"
)

// A host key file identifies what an evicted host had, also after a restore has started the
// generations again at 1, and falls back to the generation for a record of version 0.2.0.
func TestHostKey_marks(t *testing.T) {
	const domain = "a.internal"
	path := filepath.Join(t.TempDir(), "host.key")
	k, err := vault.NewHostKey(path, time.Now())
	if err != nil {
		t.Fatal(err)
	}

	expectMarks := func(err error, unidentified uint64, want map[string]string) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		loaded, err := vault.LoadHostKey(path)
		if err != nil {
			t.Fatal(err)
		}

		for _, key := range []*vault.HostKey{k, loaded} {
			if got := key.Unidentified(domain); got != unidentified {
				t.Errorf("unidentified up to generation %d, want %d", got, unidentified)
			}
			for id, state := range want {
				replaced, distrusted := key.Marked(domain, []byte(id))
				if replaced != (state != "") || distrusted != (state == "distrusted") {
					t.Errorf("%s: replaced %v, distrusted %v, want %q", id, replaced, distrusted, state)
				}
				if markedElsewhere, _ := key.Marked("b.internal", []byte(id)); markedElsewhere {
					t.Errorf("%s is marked in another trust domain", id)
				}
			}
		}
	}

	expectMarks(k.MarkReplaced(domain, []byte("secret 1")), 0, map[string]string{"secret 1": "replaced", "secret 2": ""})
	expectMarks(k.Distrust(domain, 2), 2, map[string]string{"ca 2": ""})
	expectMarks(k.DistrustKeys(domain, 2, []byte("ca 2")), 0, map[string]string{"ca 2": "distrusted", "secret 1": "distrusted"})
	expectMarks(k.MarkReplaced(domain, []byte("secret 2")), 0, map[string]string{"secret 2": "replaced"})
	expectMarks(k.DistrustKeys(domain, 2, []byte("ca 2")), 0, map[string]string{"secret 2": "replaced", "new ca 1": ""})
	expectMarks(k.DistrustKeys(domain, 1, []byte("new ca 1")), 0, map[string]string{"secret 2": "distrusted", "new ca 1": "distrusted"})
}
