package embed_test

import (
	"context"
	"io"
	"net"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/embed"
)

// This file uses each name of the documented Go API with its type. A change that stops it from compiling
// also breaks the programs of users, so only add to it.

var (
	_ func(context.Context, embed.Config) (*embed.Cluster, error) = embed.Start
	_ func(*embed.Cluster) []string                               = (*embed.Cluster).Endpoints
	_ func(*embed.Cluster) *clientv3.Client                       = (*embed.Cluster).Client
	_ func(*embed.Cluster) <-chan struct{}                        = (*embed.Cluster).Done
	_ func(*embed.Cluster) error                                  = (*embed.Cluster).Close

	_ func() daemon.Config              = daemon.NewConfig
	_ func(string) (daemon.URLs, error) = daemon.ParseURLs
	_ func(string) daemon.URLs          = daemon.MustParseURLs
)

var _ = embed.Config{Members: int(3), Dir: "data", Log: io.Discard, Configure: useSettings}

// useSettings lists the fields of daemon.Config by type.
func useSettings(_ int, c *daemon.Config) {
	_ = []string{
		c.Name, c.DataDir, c.WalDir, c.InitialCluster, c.InitialClusterState, c.InitialClusterToken, c.Zone, c.DiscoveryDNS,
		c.DiscoveryExec, c.DiscoverySRV, c.DiscoverySRVName, c.DiscoverySRVServer, c.Discovery, c.DiscoveryProxy, c.ListenDNS,
		c.DNSDomain, c.ClusterSecretFile, c.JoinTokenFile, c.HostKeyFile, c.RecoveryKeyFile, c.KeyPassphraseFile,
		c.ClientCertUser, c.LoginKeyURL, c.LoginKeyTokenFile, c.LoginKeyCAFile, c.TLSMinVersion, c.TLSMaxVersion,
		c.AutoCompactionMode, c.AutoCompactionRetention, c.AuthToken, c.FirstState, c.RootPassword, c.SNICertFile, c.SNIKeyFile,
		c.SNICAFile, c.Metrics, c.ClientServer, c.LogLevel, c.LogFormat, c.LogRotation, c.AuditLog, c.AuditLevel,
		c.AuditLogRotation, c.BackupTo, c.BackupKeep, c.BackupCredentialsFile, c.BackupCredentialsSource, c.BackupProxy,
		c.RestoreFrom, c.RestoreTo, c.RestoreIncarnation, c.RestoreKeyFile, c.RestoreCAs, c.ClientTLS.CertFile,
		c.ClientTLS.KeyFile, c.ClientTLS.ClientCertFile, c.ClientTLS.ClientKeyFile, c.ClientTLS.TrustedCAFile,
		c.ClientTLS.CRLFile, c.ClientTLS.ACME.Directory, c.ClientTLS.ACME.CAFile, c.ClientTLS.ACME.Email,
		c.ClientTLS.ACME.EABFile, c.ClientTLS.ACME.Challenge, c.ClientTLS.ACME.Listen, c.DiscoveryCluster.Token,
		c.DiscoveryCluster.User, c.DiscoveryCluster.Password, c.DiscoveryCluster.CertFile, c.DiscoveryCluster.KeyFile,
		c.DiscoveryCluster.CAFile,
	}
	_ = []daemon.URLs{
		c.ListenPeerURLs, c.ListenClientURLs, c.ListenMetricsURLs, c.ListenClientHTTPURLs, c.AdvertisePeerURLs,
		c.AdvertiseClientURLs, c.ListenDiscoveryURLs, c.Join, c.ListenConsoleURLs,
	}
	_ = []bool{
		c.ForceNewCluster, c.StrictReconfigCheck, c.ServeAsLearner, c.Autopilot, c.EnableDiscovery, c.AdoptCA,
		c.InitialCorruptCheck, c.CompactHashCheck, c.AutoRepair, c.BackgroundDefrag, c.CompressValues, c.PreVote,
		c.ClientCertOptional, c.EnableGRPCGateway, c.EnableConsole, c.SocketReusePort, c.SocketReuseAddress, c.EnablePprof,
		c.EnableLogRotation, c.AuditFailClosed, c.BackupContinuous, c.RestoreCopy, c.RestoreExactAccess, c.RestoreMajority, c.RestoreDryRun, c.ClientTLS.ClientCertAuth,
		c.ClientTLS.SkipClientSANVerify, c.ClientTLS.AutoTLS, c.DiscoveryCluster.InsecureTransport,
		c.DiscoveryCluster.InsecureSkipVerify,
	}
	_ = []int64{c.MaxLearners, c.LeaderPriority, c.QuotaBackendBytes}
	_ = []time.Duration{
		c.ReplaceDeadAfter, c.DiscoveryTimeout, c.DiscoveryTokenTTL, c.HeartbeatInterval, c.ElectionTimeout,
		c.CompactHashCheckTime, c.CorruptCheckTime, c.ScrubInterval, c.CompactionSleepInterval, c.KeepAliveMinTime,
		c.KeepAliveInterval, c.KeepAliveTimeout, c.WatchProgressInterval, c.ShutdownDelay, c.WarnRequest, c.WarnApply,
		c.CertificateLifetime, c.AuditAnchorInterval, c.BackupEvery, c.BackupMaxLoss, c.DiscoveryCluster.RequestTimeout,
		c.DiscoveryCluster.DialTimeout, c.DiscoveryCluster.KeepAliveTime, c.DiscoveryCluster.KeepAliveTimeout,
	}
	_ = []uint{
		c.ClusterSize, c.SelfSignedCertValidity, c.DefragAtStart, c.MaxRequestBytes, c.MaxTxnOps, c.CompactionBatchLimit,
		c.AuthTokenTTL, c.BcryptCost, c.AuthMinPasswordLength,
	}
	_ = []daemon.TLSFiles{c.ClientTLS, c.PeerTLS}
	_ = [][]string{
		c.CipherSuites, c.ServerCertHosts, c.CORS, c.HostWhitelist, c.LogOutputs, c.BackupEncryptTo, c.ClientTLS.AllowedCNs,
		c.ClientTLS.AllowedHostnames, c.ClientTLS.ACME.Hosts, c.DiscoveryCluster.Endpoints,
	}
	_ = []uint32{c.MaxConcurrentStreams}
	_ = []uint64{c.SnapshotCount, c.SnapshotCatchUpEntries}
	_ = []func(context.Context, string, string) (net.Conn, error){c.Dial}
	_ = []func(context.Context, string, string) (net.Listener, error){c.Listen}
	_ = []func() time.Time{c.Now}
	_ = []daemon.ACME{c.ClientTLS.ACME}
}
