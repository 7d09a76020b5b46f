package member

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/rs/zerolog"
	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
)

// survivorSettings returns the settings of this host's member, or nil if only --data-dir names the survivor.
// It refuses a directory that the member does not use.
func survivorSettings(c *cli.Context) (*daemon.Config, error) {
	member, err := findSurvivor(c)
	if err != nil {
		return nil, err
	}

	h, err := host.Describe(recoverConfig(c, member), zerolog.Nop())
	if err != nil {
		return nil, err
	}
	return member, h.CheckDirectory(host.DoubtEmpty)
}

func findSurvivor(c *cli.Context) (*daemon.Config, error) {
	switch {
	case c.IsSet("data-dir") && c.String("data-dir") == "":
		return nil, exit.Failf(exit.BadArgs, "--data-dir is empty: specify the data directory of the surviving member")
	case c.IsSet("config-file") && c.String("config-file") == "":
		return nil, exit.Failf(exit.BadArgs, "--config-file is empty: specify the configuration file of the surviving member")
	case c.IsSet("data-dir") && !c.IsSet("config-file"):
		return nil, nil
	}

	server, err := session.MemberSettings(c, session.MemberOptions{IgnoreFlags: true})
	if err != nil {
		return nil, err
	}
	if server.Origin == session.FromNowhere {
		return nil, exit.Failf(exit.BadArgs, "--data-dir is required, because this host has no %s: specify the data directory of the surviving member",
			session.PackagedSettings)
	}
	if err := server.CheckUnit(); err != nil {
		return nil, exit.With(exit.BadArgs, err)
	}

	fmt.Fprintln(session.NotesWriter(c), server.Source())
	return &server.Config, nil
}

// recoverConfig returns the part of the member's configuration that is needed to contact its peers, so that no other
// setting can block a recovery. The command's flags override member, which may be nil.
func recoverConfig(c *cli.Context, member *daemon.Config) daemon.Config {
	cfg := daemon.NewConfig()
	if member != nil {
		copyFileSettings(&cfg, *member)
	}
	// One source of peers replaces the member's, with its options.
	if member != nil && c.String("discovery-srv")+c.String("discovery-dns")+c.String("discovery-exec") == "" {
		copyDiscovery(&cfg, *member)
	}
	applyRecoverFlags(c, &cfg)

	if cfg.DiscoveryDNS != "" || cfg.DiscoveryExec != "" { // only a founder needs --cluster-size
		cfg.InitialClusterState = daemon.ClusterStateExisting
	}

	exists := func(path string) bool { _, err := os.Stat(path); return err == nil }
	lacksSecret := member == nil && cfg.ClusterSecretFile == ""
	if lacksSecret && exists(filepath.Join(cfg.DataDir, "pki")) && exists(daemon.DefaultClusterSecretFile) {
		cfg.ClusterSecretFile = daemon.DefaultClusterSecretFile
	}
	return cfg
}

// copyFileSettings copies the member's name, directories, keys and peer TLS.
func copyFileSettings(cfg *daemon.Config, member daemon.Config) {
	cfg.Name = member.Name
	cfg.DataDir = member.WithDefaults().DataDir
	cfg.WalDir = member.WalDir

	cfg.ClusterSecretFile = member.ClusterSecretFile
	cfg.HostKeyFile = config.HostKeyFile(member) // it stays where it is if a flag names a new secret
	cfg.RecoveryKeyFile = member.RecoveryKeyFile
	cfg.AdoptCA = member.AdoptCA

	cfg.PeerTLS = member.PeerTLS
	cfg.CipherSuites = member.CipherSuites
	cfg.TLSMinVersion = member.TLSMinVersion
	cfg.TLSMaxVersion = member.TLSMaxVersion
	if member.PeerTLS.Given() { // otherwise it is for the client port
		cfg.KeyPassphraseFile = member.KeyPassphraseFile
	}
}

// copyDiscovery copies the sources that can list the present members. The data directory records a static list.
func copyDiscovery(cfg *daemon.Config, member daemon.Config) {
	cfg.DiscoverySRV = member.DiscoverySRV
	cfg.DiscoverySRVName = member.DiscoverySRVName
	cfg.DiscoverySRVServer = member.DiscoverySRVServer
	cfg.DiscoveryDNS = member.DiscoveryDNS
	cfg.DiscoveryExec = member.DiscoveryExec
}

func applyRecoverFlags(c *cli.Context, cfg *daemon.Config) {
	for flag, field := range map[string]*string{
		"data-dir":             &cfg.DataDir,
		"wal-dir":              &cfg.WalDir,
		"cluster-secret-file":  &cfg.ClusterSecretFile,
		"peer-cert-file":       &cfg.PeerTLS.CertFile,
		"peer-key-file":        &cfg.PeerTLS.KeyFile,
		"peer-trusted-ca-file": &cfg.PeerTLS.TrustedCAFile,
		"discovery-srv":        &cfg.DiscoverySRV,
		"discovery-srv-server": &cfg.DiscoverySRVServer,
		"discovery-dns":        &cfg.DiscoveryDNS,
		"discovery-exec":       &cfg.DiscoveryExec,
	} {
		if c.IsSet(flag) {
			*field = c.String(flag)
		}
	}

	if c.IsSet("peer-auto-tls") {
		cfg.PeerTLS.AutoTLS = c.Bool("peer-auto-tls")
	}
	if file := session.Passphrases(c); file != "" {
		cfg.KeyPassphraseFile = string(file)
	}
}
