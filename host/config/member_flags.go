package config

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/problem"
)

// source says how the command line has given a member its settings.
type source struct {
	file      string // "" for flags and variables
	isService bool   // commands on the host find the settings without flags
}

// WithSource returns c with the origin of its settings: a configuration file, or "" for flags and variables.
// isService says that they are those of the package's service.
func WithSource(c Config, file string, isService bool) Config {
	c.source = &source{file, isService}
	return c
}

// MemberFlags returns the flags that the commands in a remedy need to act on this member. They are only paths, names
// and peer URLs, because other settings may be secret. Without WithSource, there are none.
func MemberFlags(c Config) problem.MemberFlags {
	return func(args []string) []string {
		has := func(flag string) bool { return slices.Contains(args, flag) }
		switch {
		case c.source == nil || len(args) == 0:
			return nil
		case args[0] == "snapshot" && has("--skip-hash-check") && !has("--name"): // it makes the only member from its database
			return c.singleMemberFlags()
		case c.source.isService || has("--data-dir") || has("--config-file"):
			return nil
		case args[0] == "recover":
			return c.recoverFlags()
		case args[0] == "restore" && !has("--cancel"): // it needs all settings
			return pathFlag("config-file", c.source.file)
		case args[0] == "reset" || args[0] == "restore":
			return c.resetFlags(has("--forget-cluster"))
		}
		return nil
	}
}

func (c Config) resetFlags(forgetsCluster bool) []string {
	if c.source.file != "" && c.hasAbsolutePaths() {
		return pathFlag("config-file", c.source.file)
	}

	flags := c.directoryFlags()
	if HostKeyFile(c) != HostKeyFile(Config{}) { // the host record is beside it
		flags = append(flags, pathFlag("host-key-file", HostKeyFile(c))...)
	}
	if forgetsCluster && c.Name != "" { // an empty directory does not say whose record to delete
		flags = append(flags, "--name", c.Name)
	}
	return flags
}

// hasAbsolutePaths reports whether the settings name the same files in every working directory.
func (c Config) hasAbsolutePaths() bool {
	isRelative := func(path string) bool { return path != "" && !filepath.IsAbs(path) }
	return !slices.ContainsFunc([]string{c.WithDefaults().DataDir, c.WalDir, HostKeyFile(c)}, isRelative)
}

func (c Config) recoverFlags() []string {
	flags := c.directoryFlags()
	if c.ClusterSecretFile != DefaultClusterSecretFile {
		flags = append(flags, pathFlag("cluster-secret-file", c.ClusterSecretFile)...)
	}
	return slices.Concat(flags, pathFlag("peer-cert-file", c.PeerTLS.CertFile), pathFlag("peer-key-file", c.PeerTLS.KeyFile),
		pathFlag("peer-trusted-ca-file", c.PeerTLS.TrustedCAFile))
}

func (c Config) directoryFlags() []string {
	return append(pathFlag("data-dir", c.WithDefaults().DataDir), pathFlag("wal-dir", c.WalDir)...)
}

// singleMemberFlags has placeholders for what only discovery knows.
func (c Config) singleMemberFlags() []string {
	name, urls := "NAME", []string{"PEER_URL"}
	if len(c.AdvertisePeerURLs) > 0 || PeerSourceOf(c).Flag == "" {
		full := c.WithDefaults()
		name, urls = cmp.Or(full.Name, name), full.AdvertisePeerURLs.Strings()
	}
	return []string{"--name", name, "--initial-cluster", name + "=" + strings.Join(urls, ","+name+"="), "--initial-advertise-peer-urls", strings.Join(urls, ",")}
}

// pathFlag returns a flag whose path works from any directory, or nothing for an empty path.
func pathFlag(name, path string) []string {
	if path == "" {
		return nil
	}
	if abs, err := filepath.Abs(path); err == nil {
		path = abs
	}
	return []string{"--" + name, path}
}
