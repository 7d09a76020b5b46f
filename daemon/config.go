package daemon

import "github.com/conclave-kv/conclave/host/config"

// The configuration of a member. See package host/config for the fields.
type (
	// Config is the configuration of one process. Start from NewConfig. For its fields, see
	// [config.Config], or run:
	//
	//	go doc github.com/conclave-kv/conclave/host/config.Config
	Config = config.Config
	// URLs is a sorted list of URLs at which a member listens, or is reached.
	URLs = config.URLs
	// TLSFiles are the operator's own certificates for one port. For the fields, see
	// [config.TLSFiles], or run:
	//
	//	go doc github.com/conclave-kv/conclave/host/config.TLSFiles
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

// NewConfig returns the default configuration.
func NewConfig() Config { return config.NewConfig() }

// ParseURLs parses a comma-separated list of http, https, unix or unixs URLs.
func ParseURLs(list string) (URLs, error) { return config.ParseURLs(list) }

// MustParseURLs is like ParseURLs, but panics on an error.
func MustParseURLs(list string) URLs { return config.MustParseURLs(list) }
