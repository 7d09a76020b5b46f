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

	step := func(err error, unidentified uint64, want map[string]string) {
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
				if other, _ := key.Marked("b.internal", []byte(id)); other {
					t.Errorf("%s is marked in another trust domain", id)
				}
			}
		}
	}

	step(k.MarkReplaced(domain, []byte("secret 1")), 0, map[string]string{"secret 1": "replaced", "secret 2": ""})
	step(k.Distrust(domain, 2), 2, map[string]string{"ca 2": ""})
	step(k.DistrustKeys(domain, 2, []byte("ca 2")), 0, map[string]string{"ca 2": "distrusted", "secret 1": "distrusted"})
	step(k.MarkReplaced(domain, []byte("secret 2")), 0, map[string]string{"secret 2": "replaced"})
	step(k.DistrustKeys(domain, 2, []byte("ca 2")), 0, map[string]string{"secret 2": "replaced", "new ca 1": ""})
	step(k.DistrustKeys(domain, 1, []byte("new ca 1")), 0, map[string]string{"secret 2": "distrusted", "new ca 1": "distrusted"})
}
