package host

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
)

// storedMember creates the data directory of a member whose peer URL has the given scheme. It returns a configuration
// for that directory, with a cluster secret.
func storedMember(t *testing.T, scheme string, id datadir.Identity) config.Config {
	t.Helper()
	c := config.NewConfig()
	c.DataDir = t.TempDir()
	c.ClusterSecretFile = filepath.Join(t.TempDir(), "secret")
	id.PeerURLs = []string{scheme + "://localhost:2380"}
	id.ClientURLs = []string{"http://localhost:2379"}
	if err := datadir.At(c.DataDir, "").Save(id); err != nil {
		t.Fatal(err)
	}
	return c
}

// addMirror creates an empty pki/mirror.pb in the data directory.
func addMirror(t *testing.T, c config.Config) {
	t.Helper()
	dir := filepath.Join(c.DataDir, "pki")
	if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, "mirror.pb"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
}

func resumeWith(c config.Config) (*Host, error) {
	h, err := New(c, zerolog.Nop())
	if err != nil {
		return nil, err
	}
	return h, errors.Join(h.Load(), h.Resume(context.Background()))
}

func TestResume_withASecret(t *testing.T) {
	fromRelease := datadir.Identity{Started: true}
	withoutCA := datadir.Identity{Started: true, BuiltInCA: new(false)}
	oldPeersClosed := datadir.Identity{Started: true, OldPeersClosed: true}
	adopted := datadir.Identity{Started: true, OldPeersClosed: true, BuiltInCA: new(true)}

	noClientCA := func(c *config.Config) {
		c.AdoptCA = true
		c.ClientTLS = config.TLSFiles{CertFile: "adopt.go", KeyFile: "adopt.go", ClientCertAuth: true}
	}
	leftovers := func(c *config.Config) { c.ClientTLS.CRLFile, c.PeerTLS.AllowedCNs = "crl.pem", []string{"peer"} }
	plainPeers := func(c *config.Config) { c.ListenPeerURLs = config.MustParseURLs("http://localhost:2380") }
	unchanged := func(*config.Config) {}
	adopt := func(c *config.Config) { c.AdoptCA = true }

	for name, tt := range map[string]struct {
		scheme  string
		id      datadir.Identity
		change  func(*config.Config)
		refusal string
	}{
		"plaintext":               {"http", withoutCA, unchanged, config.AdoptAdvice},
		"own certificates":        {"https", withoutCA, unchanged, config.AdoptAdvice},
		"those of a release":      {"https", fromRelease, unchanged, config.AdoptAdvice},
		"converted by a release":  {"https", fromRelease, func(c *config.Config) { addMirror(t, *c) }, ""},
		"killed before its CAs":   {"https", datadir.Identity{Started: true, BuiltInCA: new(true)}, unchanged, ""},
		"adopted, and lost pki/":  {"https", datadir.Identity{Started: true, OldPeersClosed: true, BuiltInCA: new(true)}, unchanged, ""},
		"client CA gone early":    {"http", withoutCA, noClientCA, "requires a CA"},
		"client CA gone":          {"https", adopted, noClientCA, ""},
		"leftover flags":          {"https", adopted, leftovers, "(--client-crl-file, --peer-cert-allowed-cn)"},
		"leftover http":           {"https", adopted, plainPeers, "keep the secret"},
		"never started":           {"https", datadir.Identity{}, unchanged, ""},
		"pending":                 {"http", withoutCA, adopt, ""},
		"pending with auto-TLS":   {"https", withoutCA, func(c *config.Config) { c.AdoptCA, c.PeerTLS.AutoTLS = true, true }, ""},
		"peer flags gone early":   {"https", withoutCA, adopt, config.KeepPeerFlags},
		"no secret":               {"http", withoutCA, func(c *config.Config) { c.AdoptCA, c.ClusterSecretFile = true, "" }, "requires the cluster secret"},
		"autopilot":               {"http", withoutCA, func(c *config.Config) { c.AdoptCA, c.Autopilot = true, true }, "during an adoption"},
		"still leaving plaintext": {"https", datadir.Identity{Started: true, LeavesPlaintext: true}, adopt, "finish that"},
		"going back too late":     {"https", oldPeersClosed, func(c *config.Config) { c.ClusterSecretFile = "" }, "has begun"},
		"old files are gone":      {"https", oldPeersClosed, func(c *config.Config) { c.AdoptCA, c.PeerTLS.CertFile = true, "gone.pem" }, ""},
	} {
		c := storedMember(t, tt.scheme, tt.id)
		tt.change(&c)
		_, err := resumeWith(c)
		if (err == nil) != (tt.refusal == "") || (err != nil && !strings.Contains(err.Error(), tt.refusal)) {
			t.Errorf("%s: got %v, want %q", name, err, tt.refusal)
		}
	}
}

func TestResume_schemesFollowTheAdoption(t *testing.T) {
	c := storedMember(t, "http", datadir.Identity{Started: true})
	c.AdoptCA = true
	c.AdvertisePeerURLs = config.MustParseURLs("http://localhost:2380")

	expect := func(peers, clients string) *Host {
		t.Helper()
		h, err := resumeWith(c)
		if err != nil {
			t.Fatal(err)
		}
		if h.Config.ListenPeerURLs[0].Scheme != peers || h.Config.ListenClientURLs[0].Scheme != clients {
			t.Errorf("listens on %s and %s", h.Config.ListenPeerURLs, h.Config.ListenClientURLs)
		}
		return h
	}

	h := expect("http", "http")
	if path := h.MembershipPath("a"); path != "" {
		t.Errorf("a pending member keeps the record %s", path)
	}

	if err := h.CloseOldPeers(func() {}); err != nil || h.MembershipPath("a") == "" {
		t.Fatalf("no record after the close: %v", err)
	}
	if from := h.Evidence().Dir.MovedFrom; from != nil {
		t.Errorf("the new scheme counts as a move from %s", from)
	}

	expect("https", "http")
	addMirror(t, c)
	expect("https", "http")

	c.AdoptCA = false
	c.AdvertisePeerURLs = nil
	expect("https", "https")
}

func TestCheckAdoption_beforeATakeover(t *testing.T) {
	c := config.NewConfig()
	c.DataDir = t.TempDir()
	c.ClusterSecretFile = "secret"
	for _, file := range []string{"snap/db", "wal/0000000000000000-0000000000000000.wal"} {
		path := filepath.Join(c.DataDir, "member", file)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}

	for _, c.AdoptCA = range []bool{false, true} {
		h, err := New(c, zerolog.Nop())
		if err != nil {
			t.Fatal(err)
		}
		if err := h.CheckAdoption(); (err == nil) != c.AdoptCA || h.OldPeersOpen() != c.AdoptCA {
			t.Errorf("with --adopt-ca=%t: pending %t, %v", c.AdoptCA, h.OldPeersOpen(), err)
		} else if err != nil && !strings.Contains(err.Error(), "conclave snapshot restore") {
			t.Errorf("no remedy for a directory from etcdutl: %v", err)
		}
	}
}

func TestAdoptionWarnings_unwritableDirectory(t *testing.T) {
	c := storedMember(t, "http", datadir.Identity{Started: true})
	c.AdoptCA = true
	for dir, want := range map[string]int{filepath.Join(t.TempDir(), "new"): 0, os.DevNull: 1} {
		c.HostKeyFile = filepath.Join(dir, "host.key")
		h, err := New(c, zerolog.Nop())
		if err != nil {
			t.Fatal(err)
		}
		if got := h.AdoptionWarnings(); len(got) != want {
			t.Errorf("%s: %q", dir, got)
		}
	}
}
