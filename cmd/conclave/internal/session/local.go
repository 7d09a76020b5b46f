package session

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// defaultDataDir is where the distribution packages and the documentation put a member's data.
const defaultDataDir = "/var/lib/conclave"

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
	if !ok {
		return nil
	}
	return s.UseMember(cfg)
}

// UseMember is UseLocalMember for a caller that has the member's settings, and ignores the client's. It leaves the
// session as it is if that member does not run with the built-in CA.
func (s *Session) UseMember(cfg daemon.Config) error {
	if cfg.ClientTLS.Given() && !cfg.AdoptCA {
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
		return fmt.Errorf("cannot authenticate to the member in %s: %w; %s, or use a context", cfg.DataDir, err, useSudo)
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
	return s.HasLocalMember() || (s.LocalDenial() != nil && RequiresTLS(s.Endpoints[0]))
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

// localSettings returns the settings of this host's member, for a command that connects to it. The command's
// --data-dir takes precedence.
func localSettings(c *cli.Context) (cfg daemon.Config, ok bool) {
	m := FindMember(c, Search{Container: true, Service: true, NeedsDirectory: true})
	if len(m.Refusals()) > 0 {
		return cfg, false
	}

	if m.Origin == FromNowhere {
		m.Config.DataDir = defaultDataDir
	}
	m.Config.DataDir = cmp.Or(c.String("data-dir"), m.Config.DataDir)
	m.UseDefaultSecret(daemon.DefaultClusterSecretFile)
	return m.Config, m.Config.DataDir != ""
}
