package daemon

import (
	"context"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/base/extension"
	"github.com/conclave-kv/conclave/internal/host/config"
	"github.com/conclave-kv/conclave/internal/host/datadir"
	"github.com/conclave-kv/conclave/internal/host/probe"
	"github.com/conclave-kv/conclave/internal/host/recovery"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// The configuration of a member. See package internal/host/config for the fields.
type (
	// Config is the configuration of one process. Start from NewConfig. For its fields, see
	// [config.Config], or run:
	//
	//	go doc github.com/conclave-kv/conclave/internal/host/config.Config
	Config = config.Config
	// URLs is a sorted list of URLs at which a member listens, or is reached.
	URLs = config.URLs
	// TLSFiles are the operator's own certificates for one port. For the fields, see
	// [config.TLSFiles], or run:
	//
	//	go doc github.com/conclave-kv/conclave/internal/host/config.TLSFiles
	TLSFiles = config.TLSFiles
	// ACME configures a certificate for the client port from an ACME server.
	ACME = config.ACME
	// Ports are the sockets that Config.BindPorts has bound.
	Ports = config.Ports
)

// Values and defaults of the fields of Config.
const (
	ClusterStateNew          = config.ClusterStateNew
	ClusterStateExisting     = config.ClusterStateExisting
	ClusterStateAuto         = config.ClusterStateAuto
	MetricsBasic             = config.MetricsBasic
	MetricsExtensive         = config.MetricsExtensive
	ClientServerOwn          = config.ClientServerOwn
	ClientServerGRPC         = config.ClientServerGRPC
	DefaultClusterSecretFile = config.DefaultClusterSecretFile
	DefaultBackupEvery       = config.DefaultBackupEvery
	DefaultBackupKeep        = config.DefaultBackupKeep
)

// Errors of Config.Validate.
var (
	ErrPeerSources         = config.ErrPeerSources
	ErrAdvertiseClientURLs = config.ErrAdvertiseClientURLs
)

type (
	// RestoreConfig has the options of Restore.
	RestoreConfig = datadir.RestoreConfig
	// Restored is the result of Restore.
	Restored = datadir.Restored
	// KeptCAs describes the CAs that a restore kept.
	KeptCAs = datadir.KeptCAs
	// RecoverOptions are the options of Recover.
	RecoverOptions = recovery.Options
	// Recovery is the result of Recover.
	Recovery = recovery.Result
	// Examination is the result of Examine.
	Examination = probe.Prober
)

// NewConfig returns the default configuration.
func NewConfig() Config { return config.NewConfig() }

// ParseURLs parses a comma-separated list of http, https, unix or unixs URLs.
func ParseURLs(list string) (URLs, error) { return config.ParseURLs(list) }

// MustParseURLs is like ParseURLs, but panics on an error.
func MustParseURLs(list string) URLs { return config.MustParseURLs(list) }

// OnlyLocal reports whether all URLs can be reached only from this host.
func OnlyLocal(urls []string) bool { return config.OnlyLocal(urls) }

// HideUsers redacts user names and passwords in the URLs of a flag value.
func HideUsers(value string) string { return bootstrap.HideUsers(value) }

// WithoutKeys redacts users' keys in the text of a log.
func WithoutKeys(log []byte) []byte { return config.WithoutKeys(log) }

// IsDataDir reports whether path is the data directory of a member.
func IsDataDir(path string) bool { return datadir.IsDataDir(path) }

// Inspect reports on the data directory of a stopped member. walDir is --wal-dir, or empty.
func Inspect(path, walDir string) (*conclavepb.RaftReport, error) {
	return datadir.Inspect(path, walDir)
}

// Restore creates the data directory of a new cluster's member from a snapshot.
func Restore(cfg RestoreConfig) (Restored, error) { return datadir.Restore(cfg) }

// Recover turns a stopped member of a cluster that has lost its quorum into a new cluster.
func Recover(ctx context.Context, cfg Config, o RecoverOptions, log zerolog.Logger) (Recovery, error) {
	return recovery.Recover(ctx, cfg, o, log)
}

// Package doctor finds these methods of its Host by type assertions.
var (
	_ doctor.ProbingHost                 = (*Examination)(nil)
	_ extension.CommandHost              = (*Examination)(nil)
	_ extension.EtcdHost[doctor.Finding] = (*Examination)(nil)
)

// Examine inspects this host for the doctor. Set elsewhere if the host is not a member.
func Examine(ctx context.Context, cfg Config, elsewhere bool) *Examination {
	return probe.New(ctx, cfg, elsewhere)
}
