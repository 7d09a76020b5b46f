package session

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/settings"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/host"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// Where the distribution packages and the documentation put a member's files.
const (
	PackagedSettings = "/etc/conclave/conclave.yaml"
	defaultDataDir   = "/var/lib/conclave"
)

// The global flags that say where a cluster is, and how to authenticate to it.
var (
	locationFlags   = []string{"endpoints", "discovery-srv", "discovery-dns"}
	credentialFlags = []string{"cacert", "cert", "key", "user", "auth-jwt-token", "insecure-transport", "insecure-skip-tls-verify"}
)

// UseLocalMember makes the session connect as root to the member that runs on this host, if no flag,
// variable or context specifies a cluster or credentials, and that member requires a certificate from
// the built-in CA. Only commands that change nothing and read no keys may call it; WithLocalAdmin has
// stricter conditions for those that administer the cluster.
func (s *Session) UseLocalMember() error {
	if !s.unconfigured() {
		return nil
	}
	cfg, ok := localSettings(s.CLI)
	if !ok || (cfg.ClientTLS.Given() && !cfg.AdoptCA) {
		return nil
	}
	urls := host.LocalMember(cfg.DataDir)
	if len(urls) == 0 {
		return nil
	}
	secure, err := host.RootTLS(cfg)
	if errors.Is(err, certificate.ErrClock) {
		return err
	}
	if err != nil {
		return fmt.Errorf("cannot authenticate to the member in %s: %w; run the command as the member's user, or use a context", cfg.DataDir, err)
	}

	s.actAsRoot(urls, secure)
	s.Dialer = host.LocalDialer(s.CLI.Context, cfg, secure)
	return nil
}

// LacksLocalCertificate reports whether a session, which may be nil, has no cluster or credentials although this host's
// member requires a certificate. It is false for commands that can act as root, which explain their own failures.
func (s *Session) LacksLocalCertificate() bool {
	if s == nil || !s.unconfigured() || s.LocalTLS != nil || s.CLI.App.Metadata[localAdminKey] != nil {
		return false
	}
	return s.HasLocalMember()
}

// HasLocalMember reports whether a member that requires certificates of the built-in CA runs on this host.
func (s *Session) HasLocalMember() bool {
	cfg, ok := localSettings(s.CLI)
	return ok && !cfg.ClientTLS.Given() && len(host.LocalMember(cfg.DataDir)) > 0
}

// unconfigured reports whether the program runs as conclave, and nothing specifies a cluster or credentials.
func (s *Session) unconfigured() bool {
	global := cmdline.Globals(s.CLI) // some commands have a --user of their own
	hasCluster := s.Settings.Name != "" || locationGiven(s.CLI)
	hasCredentials := AnySet(global, credentialFlags...)
	return s.CLI.App.Name == cmdline.Conclave && !hasCluster && !hasCredentials
}

func (s *Session) actAsRoot(urls []string, secure *tls.Config) {
	s.Endpoints = urls
	s.Settings.Endpoints = urls
	s.LocalTLS = secure
	s.Identity = Identity{"root", "the member on this host"}
}

// LocalWaitReason returns what the conclave process on this host is waiting for, or "".
func LocalWaitReason(c *cli.Context) string {
	if cfg, ok := localSettings(c); ok {
		return host.WaitingFor(cfg.DataDir)
	}
	return ""
}

// localSettings returns the settings of this host's member. The command's --data-dir takes precedence.
func localSettings(c *cli.Context) (cfg daemon.Config, ok bool) {
	server, err := findSettings(c)
	if err != nil {
		return cfg, false
	}
	server.Config.DataDir = cmp.Or(c.String("data-dir"), server.Config.DataDir)
	server.UseDefaultSecret(daemon.DefaultClusterSecretFile)
	return server.Config, server.Config.DataDir != ""
}

// findSettings returns the settings of the container's member, or else those in the server's variables, or else those in
// the packaged file, or else the usual ones.
func findSettings(c *cli.Context) (*settings.Settings, error) {
	if server := ContainerSettings(c); server != nil {
		return server, nil
	}
	server, err := settings.New(nil, os.Environ())
	if err != nil || server.Config.DataDir != "" {
		return server, err
	}
	if _, err := os.Stat(PackagedSettings); err == nil {
		return ServiceSettings()
	}
	server.Config.DataDir = defaultDataDir
	return server, nil
}
