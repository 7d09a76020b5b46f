package logging

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestOpenRotated_rejectsOtherFiles(t *testing.T) {
	for content, want := range map[string]string{
		strings.Repeat("\x00", 16) + "\xed\xda\x0c\xed": "the file is a snapshot",
		"-----BEGIN CONCLAVE CLUSTER SECRET-----\n":     "the file is a cluster secret",
		"{\"level\":\"info\"}\n":                        "",
		"ETCD_NAME=m1\n":                                "",
	} {
		name := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}

		f, err := openRotated(name, Rotation{})
		if err == nil {
			err = f.Close()
		}
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: %v, want %q", content, err, want)
		}
	}
}
