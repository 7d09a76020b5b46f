package notice

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
	"github.com/conclave-kv/conclave/pki/vault"
)

// withKeys returns the settings of a member with a cluster secret, a host key and a recovery key.
func withKeys(t *testing.T) config.Config {
	dir := t.TempDir()
	c := config.NewConfig()
	c.DataDir = filepath.Join(dir, "data")
	c.ClusterSecretFile = filepath.Join(dir, "cluster.secret")
	c.RecoveryKeyFile = filepath.Join(dir, "recovery.key")

	secret, err := vault.NewSecret(time.Now())
	testkit.Must(t, err)
	testkit.Must(t, secret.Write(c.ClusterSecretFile))
	_, err = vault.NewHostKey(config.HostKeyFile(c), time.Now())
	testkit.Must(t, err)
	_, err = vault.NewRecoveryKey(c.RecoveryKeyFile, time.Now())
	testkit.Must(t, err)
	return c
}

func TestRestart_keys(t *testing.T) {
	chmod := func(mode os.FileMode) func(string) error {
		return func(path string) error { return os.Chmod(path, mode) }
	}

	for name, tc := range map[string]struct {
		file   string
		change func(path string) error
		want   string
	}{
		"secret for a group":   {"cluster.secret", chmod(0o640), ""},
		"secret for all":       {"cluster.secret", chmod(0o644), "cluster.secret: accessible by all users (mode 0644): run chmod 600 /"},
		"no secret":            {"cluster.secret", os.Remove, "cluster.secret: no such file"},
		"host key for all":     {"host.key", chmod(0o644), "host.key: accessible by all users"},
		"no host key":          {"host.key", os.Remove, ""},
		"recovery key for all": {"recovery.key", chmod(0o644), "recovery.key: accessible by all users"},
	} {
		c := withKeys(t)
		testkit.Must(t, tc.change(filepath.Join(filepath.Dir(c.DataDir), tc.file)))

		notices := restartObstacles(t.Context(), c)
		wantNote(t, name, notices, tc.want)
		if tc.want != "" {
			testhealth.Provoked(t, "restart-blocked", testhealth.Of(notices...)...)
		}
	}
}

func TestRestart_otherFiles(t *testing.T) {
	dir := t.TempDir()
	missing := filepath.Join(dir, "missing")
	empty := filepath.Join(dir, "empty")
	testkit.Must(t, os.WriteFile(empty, nil, 0o600))
	pipe := filepath.Join(dir, "pipe")
	testkit.Must(t, syscall.Mkfifo(pipe, 0o600))

	for name, tc := range map[string]struct {
		change func(*config.Config)
		want   string
	}{
		"client port":    {func(c *config.Config) { c.ClientTLS = config.TLSFiles{CertFile: missing, KeyFile: missing} }, "--cert-file"},
		"peer port":      {func(c *config.Config) { c.PeerTLS = config.TLSFiles{CertFile: empty, KeyFile: empty} }, "--peer-cert-file"},
		"SNI":            {func(c *config.Config) { c.SNICertFile, c.SNIKeyFile = missing, missing }, "--sni-cert-file"},
		"token key":      {func(c *config.Config) { c.AuthToken = "jwt,sign-method=HS256,priv-key=" + missing }, "--auth-token"},
		"no backup keys": {func(c *config.Config) { c.BackupEncryptTo = []string{empty} }, "--backup-encrypt-to"},

		"unmounted backup keys": {func(c *config.Config) { c.BackupEncryptTo = []string{missing} }, ""},
		"pipe":                  {func(c *config.Config) { c.AuthToken = "jwt,sign-method=HS256,priv-key=" + pipe }, ""},
		"self-signed":           {func(c *config.Config) { c.ClientTLS.AutoTLS = true }, ""},
		"unused host key":       {func(c *config.Config) { c.HostKeyFile = empty }, ""},
	} {
		c := config.NewConfig()
		c.DataDir = filepath.Join(dir, "data")
		tc.change(&c)

		wantNote(t, name, restartObstacles(t.Context(), c), tc.want)
		if _, err := os.Stat(c.DataDir); err == nil {
			t.Fatalf("%s: the check has written to the data directory", name)
		}
	}
}

func TestRestart_usesTheNextSettings(t *testing.T) {
	running := withKeys(t)
	testkit.Must(t, os.Remove(running.ClusterSecretFile))

	moved := config.WithReread(running, func() (config.Config, error) { return withKeys(t), nil })
	wantNote(t, "moved files", restartObstacles(t.Context(), moved), "")

	invalid := config.WithReread(running, func() (config.Config, error) { return config.Config{}, errors.New("conclave.yaml is invalid") })
	wantNote(t, "invalid settings", restartObstacles(t.Context(), invalid), "conclave.yaml is invalid")
}
