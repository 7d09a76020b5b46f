package config

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestConfig_autopilot(t *testing.T) {
	const name = "conclave.example.com"
	for i, tt := range []struct {
		change func(*Config)
		want   string // a part of the error, or "" if it is valid
	}{
		{func(*Config) {}, ""},
		{func(c *Config) {
			c.DiscoveryDNS = name + ":12380"
			c.DiscoverySRVServer = "10.0.0.2:53"
			c.Zone = "eu-west-1a"
		}, ""},
		{func(c *Config) { c.DiscoveryDNS, c.DiscoveryExec = "", "echo 10.0.0.1" }, ""},
		{func(c *Config) { c.ClusterSize, c.InitialClusterState = 0, ClusterStateExisting }, ""},
		{func(c *Config) { c.ClusterSize, c.ClusterSecretFile, c.JoinTokenFile = 0, "", "/token" }, ""},
		{func(c *Config) { c.Autopilot, c.ClusterSecretFile = false, "" }, ""},
		{func(c *Config) { c.DiscoveryDNS, c.Discovery = "", "http://"+name+"/token" }, ""},
		{func(c *Config) { c.ClusterSize, c.DiscoveryDNS, c.Discovery = 0, "", "http://"+name+"/token" }, ""},
		{func(c *Config) {
			c.DiscoveryDNS = ""
			c.DiscoveryCluster.Token = "token"
			c.DiscoveryCluster.Endpoints = []string{"http://" + name + ":2379"}
			c.InitialClusterState = ClusterStateExisting
		}, ""},
		{func(c *Config) { c.ClusterSize = 0 }, "--discovery-dns requires --cluster-size"},
		{func(c *Config) { c.ClusterSize, c.DiscoveryDNS, c.DiscoverySRV = 0, "", name }, "--discovery-srv requires --cluster-size"},
		{func(c *Config) { c.ClusterSize = 10 }, "maximum of 9"},
		{func(c *Config) { c.DiscoveryDNS = "" }, "--cluster-size requires"},
		{func(c *Config) { c.ClusterSize, c.DiscoveryDNS = 0, "" }, "--autopilot requires --discovery, --discovery-dns"},
		{func(c *Config) { c.ClusterSecretFile = "" }, "requires mutual TLS"},
		{func(c *Config) { c.MaxLearners = 0 }, "--max-learners"},
		{func(c *Config) { c.ServeAsLearner = true }, "--serve-as-learner cannot be combined with --autopilot"},
		{func(c *Config) { c.ServeAsLearner, c.Autopilot = true, false }, ""},
		{func(c *Config) { c.Zone = "eu west" }, "--zone"},
		{func(c *Config) { c.Zone = strings.Repeat("z", 64) }, "--zone"},
		{func(c *Config) { c.DiscoveryDNS = "10.0.0.1" }, "is not a DNS name"},
		{func(c *Config) { c.DiscoveryDNS = "https://" + name }, "is not a DNS name"},
		{func(c *Config) { c.DiscoveryDNS = name + "," + name }, "is not a DNS name"},
		{func(c *Config) { c.DiscoveryDNS = name + ":65536" }, "is not a DNS name"},
		{func(c *Config) { c.DiscoverySRVServer = "10.0.0.2" }, "is not host:port"},
		{func(c *Config) { c.DiscoveryExec = "list --token hunter2" }, `--discovery-exec "***"`},
	} {
		c := NewConfig()
		c.DataDir = filepath.Join(t.TempDir(), "data")
		c.ClusterSecretFile = "/secret"
		c.Autopilot = true
		c.ClusterSize = 3
		c.DiscoveryDNS = name

		tt.change(&c)
		if err := c.Validate(); (err == nil) != (tt.want == "") || (err != nil && !strings.Contains(err.Error(), tt.want)) {
			t.Errorf("case %d: got %v, want %q", i, err, tt.want)
		}
	}
}

func TestConfig_publicHidesTheDiscoveryCommand(t *testing.T) {
	c := NewConfig()
	c.DiscoveryExec = " curl -H 'Token: hunter2' https://user:pass@inventory.example.com/hosts "
	if text := c.Public(); strings.Contains(text, "hunter2") || !strings.Contains(text, "DiscoveryExec") {
		t.Errorf("the report is:\n%s", text)
	}
}
