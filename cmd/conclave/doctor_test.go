package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// readBundle returns the files of a bundle by name.
func readBundle(t *testing.T, path string) map[string]string {
	t.Helper()
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	packed, err := gzip.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}

	out := map[string]string{}
	for archive := tar.NewReader(packed); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return out
		}
		if err != nil {
			t.Fatal(err)
		}

		text, err := io.ReadAll(archive)
		if err != nil {
			t.Fatal(err)
		}
		out[strings.TrimPrefix(header.Name, "conclave-doctor/")] = string(text)
	}
}

// A bundle contains the files for a bug report, but no secrets or user data, with server settings or with an
// endpoint.
func TestDoctor_bundle(t *testing.T) {
	dir := t.TempDir()
	log := filepath.Join(dir, "log")
	testcluster.RealTime(t, "commands connect through real sockets")
	c := testcluster.Start(t, 1, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) { cfg.LogOutputs = []string{log} }})
	m := c.Members[0]

	conclave := func(args ...string) (int, string) {
		var out bytes.Buffer
		code := run(args, cmdline.Streams{In: strings.NewReader(""), Out: &out, Err: &out})
		return code, out.String()
	}

	if code, text := conclave("--endpoints", m.ClientURL, "put", "a-users-key", "a-users-value"); code != 0 {
		t.Fatal(text)
	}
	if err := os.WriteFile(log, []byte("a line of the log with pass-word and token-of-ours\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	for name, tc := range map[string]struct {
		args  []string
		files []string
	}{
		"endpoint": {[]string{"--endpoints", m.ClientURL}, []string{"version.txt", "checks.json", "members.json", "metrics-1.txt"}},
		"settings": {[]string{
			"--name", m.Name, "--data-dir", m.Dir, "--log-outputs", log, "--discovery-token", "token-of-ours", "--discovery-endpoints", m.ClientURL,
			"--discovery-user", "u", "--discovery-password", "pass-word", "--listen-peer-urls", m.PeerURL, "--initial-advertise-peer-urls", m.PeerURL,
			"--listen-client-urls", m.ClientURL, "--advertise-client-urls", m.ClientURL,
		}, []string{"version.txt", "checks.json", "members.json", "metrics-1.txt", "settings.txt", "log-1.txt"}},
	} {
		bundle := filepath.Join(dir, name+".tar.gz")
		_, text := conclave(append([]string{"doctor", "--bundle", bundle}, tc.args...)...)
		if !strings.Contains(text, "Wrote "+bundle) {
			t.Fatalf("%s: %s", name, text)
		}

		files := readBundle(t, bundle)
		for _, f := range tc.files {
			if files[f] == "" {
				t.Errorf("%s: no %s in the bundle", name, f)
			}
		}
		for f, text := range files {
			for _, secret := range []string{"a-users-key", "a-users-value", "pass-word", "token-of-ours"} {
				if strings.Contains(text, secret) {
					t.Errorf("%s: %s has %s", name, f, secret)
				}
			}
		}

		if code, text := conclave(append([]string{"doctor", "--bundle", bundle}, tc.args...)...); code != 1 || !strings.Contains(text, "already exists") {
			t.Errorf("%s: a second bundle of that name: %d %s", name, code, text)
		}
	}
}
