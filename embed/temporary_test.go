package embed_test

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/embed"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki/vault"
)

// newSecret writes a cluster secret into dir, and returns a function that makes a member use it.
func newSecret(t *testing.T, dir string) func(int, *daemon.Config) {
	t.Helper()
	path := filepath.Join(dir, "secret")
	secret, err := vault.NewSecret(time.Now().AddDate(-1, 0, 0)) // a program may keep its secret among its test data
	testkit.Must(t, err)
	testkit.Must(t, secret.Write(path))

	return func(_ int, m *daemon.Config) {
		m.ClusterSecretFile = path
		m.ListenClientURLs = daemon.MustParseURLs("https://127.0.0.1:0")
		m.ListenPeerURLs = daemon.MustParseURLs("https://127.0.0.1:0")
	}
}

// readTree returns everything below dir, with the contents of regular files.
func readTree(t *testing.T, dir string) map[string]string {
	t.Helper()
	tree := map[string]string{}
	testkit.Must(t, fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		var content []byte
		if err == nil && entry.Type().IsRegular() {
			content, err = os.ReadFile(filepath.Join(dir, path))
		}
		tree[path] = string(content)
		return err
	}))
	return tree
}

// awaitFile waits until a file matches the pattern, and returns its path.
func awaitFile(t *testing.T, pattern ...string) string {
	t.Helper()
	var found []string
	testkit.Until(t, "a file "+filepath.Join(pattern...), func() bool {
		found, _ = filepath.Glob(filepath.Join(pattern...))
		return len(found) > 0
	})
	return found[0]
}

func TestClose_deletesOnlyItsOwnFiles(t *testing.T) {
	for name, configure := range map[string]func(dir string, m *daemon.Config){
		"secret":           func(string, *daemon.Config) {},
		"missing host key": func(dir string, m *daemon.Config) { m.HostKeyFile = filepath.Join(dir, "missing.key") },
		"host key":         func(dir string, m *daemon.Config) { m.HostKeyFile = filepath.Join(dir, "host.key") },
		"missing log":      func(dir string, m *daemon.Config) { m.WalDir = filepath.Join(dir, "logs", m.Name) },
		"log":              func(dir string, m *daemon.Config) { m.WalDir = filepath.Join(dir, "empty") },
		"sockets": func(dir string, m *daemon.Config) {
			m.ListenClientURLs = daemon.MustParseURLs("unixs://" + filepath.Join(dir, "client"))
			m.ListenPeerURLs = daemon.MustParseURLs("unixs://" + filepath.Join(dir, "peer"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := testkit.SocketDir(t)
			t.Setenv("TMPDIR", dir)
			useSecret := newSecret(t, dir)
			_, err := vault.NewHostKey(filepath.Join(dir, "host.key"), time.Now())
			testkit.Must(t, err)
			testkit.Must(t, os.Mkdir(filepath.Join(dir, "empty"), 0o700))
			before := readTree(t, dir)

			c := start(t, embed.Config{Configure: func(i int, m *daemon.Config) {
				useSecret(i, m)
				configure(dir, m)
			}})
			awaitFile(t, dir, "conclave-*", "*", "membership", "m1.json")
			testkit.Must(t, c.Close())

			if after := readTree(t, dir); !maps.Equal(after, before) {
				t.Errorf("the files changed from %q to %q", slices.Sorted(maps.Keys(before)), slices.Sorted(maps.Keys(after)))
			}
		})
	}
}

func TestStart_temporaryClustersShareSecret(t *testing.T) {
	t.Parallel()
	cfg := embed.Config{Members: testkit.Cases(1, 3), Configure: newSecret(t, t.TempDir())}
	first := start(t, cfg)
	start(t, cfg)
	testkit.Must(t, first.Close())
	start(t, cfg)
}

func TestStart_temporaryClusterUsesHostKeyAndLogDisk(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	useSecret := newSecret(t, dir)
	key, err := vault.NewHostKey(filepath.Join(dir, "own.key"), time.Now())
	testkit.Must(t, err)
	disk := filepath.Join(dir, "disk")
	testkit.Must(t, os.Mkdir(disk, 0o700))

	start(t, embed.Config{Configure: func(i int, m *daemon.Config) {
		useSecret(i, m)
		m.HostKeyFile = key.Path()
		m.WalDir = filepath.Join(disk, m.Name)
	}})

	awaitFile(t, disk, "conclave-*", "wal", "*")
	used, err := vault.LoadHostKey(awaitFile(t, dir, "conclave-*", "*", "host.key"))
	testkit.Must(t, err)
	if used.Recipient() != key.Recipient() {
		t.Errorf("the member has %v, want %v", used, key)
	}
}

func TestClose_keepsStateOfOwnDataDir(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	useSecret := newSecret(t, dir)
	c := start(t, embed.Config{Configure: func(i int, m *daemon.Config) {
		useSecret(i, m)
		m.DataDir = filepath.Join(dir, "data")
		m.WalDir = filepath.Join(dir, "wal")
	}})
	awaitFile(t, dir, "host.key")
	awaitFile(t, dir, "membership", "m1.json")
	testkit.Must(t, c.Close())

	tree := readTree(t, dir)
	for _, path := range []string{"data/member/snap/db", "wal", "host.key", "membership/m1.json"} {
		if _, ok := tree[path]; !ok {
			t.Errorf("%s was deleted", path)
		}
	}
}
