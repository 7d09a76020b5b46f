package settings

import (
	"time"

	"github.com/conclave-kv/conclave/daemon"
)

// discoveryFlags configure the discovery service that this member registers with, and the one that it can
// provide to other clusters.
func discoveryFlags() []Flag {
	return []Flag{
		textFlag("discovery", "discovery URL of the new cluster, the same for all of its members; with the built-in CA, the name and URLs default to those of the host", func(c *daemon.Config) *string { return &c.Discovery }),
		textFlag("discovery-proxy", "HTTP proxy for the discovery service", func(c *daemon.Config) *string { return &c.DiscoveryProxy }),
		textFlag("discovery-token", "discovery token of the new cluster, registered in an existing cluster; the defaults are those of --discovery", func(c *daemon.Config) *string { return &c.DiscoveryCluster.Token }),
		listFlag("discovery-endpoints", "client URLs of the cluster that holds --discovery-token", func(c *daemon.Config) *[]string { return &c.DiscoveryCluster.Endpoints }),
		textFlag("discovery-user", "user name for --discovery-endpoints", func(c *daemon.Config) *string { return &c.DiscoveryCluster.User }),
		textFlag("discovery-password", "password for --discovery-user; safer to set in the environment", func(c *daemon.Config) *string { return &c.DiscoveryCluster.Password }),
		textFlag("discovery-cert", "client certificate file for --discovery-endpoints", func(c *daemon.Config) *string { return &c.DiscoveryCluster.CertFile }),
		textFlag("discovery-key", "private key file for --discovery-cert", func(c *daemon.Config) *string { return &c.DiscoveryCluster.KeyFile }),
		textFlag("discovery-cacert", "CA bundle for verifying --discovery-endpoints", func(c *daemon.Config) *string { return &c.DiscoveryCluster.CAFile }),
		boolFlag("discovery-insecure-transport", "use plaintext for --discovery-endpoints unless another setting requires TLS", func(c *daemon.Config) *bool { return &c.DiscoveryCluster.InsecureTransport }),
		boolFlag("discovery-insecure-skip-tls-verify", "skip certificate verification for --discovery-endpoints", func(c *daemon.Config) *bool { return &c.DiscoveryCluster.InsecureSkipVerify }),
		durationFlag("discovery-dial-timeout", "timeout for connecting to --discovery-endpoints", func(c *daemon.Config) *time.Duration { return &c.DiscoveryCluster.DialTimeout }),
		durationFlag("discovery-request-timeout", "timeout for discovery requests", func(c *daemon.Config) *time.Duration { return &c.DiscoveryCluster.RequestTimeout }),
		durationFlag("discovery-keepalive-time", "interval between keepalive pings to --discovery-endpoints", func(c *daemon.Config) *time.Duration { return &c.DiscoveryCluster.KeepAliveTime }),
		durationFlag("discovery-keepalive-timeout", "timeout for the response to a discovery keepalive ping", func(c *daemon.Config) *time.Duration { return &c.DiscoveryCluster.KeepAliveTimeout }),

		boolFlag("enable-discovery", "serve discovery for new clusters on the client URLs, under /new and /v2/keys/", func(c *daemon.Config) *bool { return &c.EnableDiscovery }),
		urlsFlag("listen-discovery-urls", "URLs that serve only discovery and require no client certificate", func(c *daemon.Config) *daemon.URLs { return &c.ListenDiscoveryURLs }),
		durationFlag("discovery-token-ttl", "lifetime of the discovery tokens that this member creates", func(c *daemon.Config) *time.Duration { return &c.DiscoveryTokenTTL }),
	}
}
