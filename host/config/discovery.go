package config

import (
	"cmp"

	"github.com/conclave-kv/conclave/bootstrap"
)

// Discovery describes the source of peers. The data directory records it, so that conclave recover can
// repeat the lookup. It has no credentials, and no command.
type Discovery struct {
	Flag    string `json:"flag"`
	Value   string `json:"value,omitempty"`
	SRVName string `json:"srv_name,omitempty"`
	Server  string `json:"server,omitempty"`
}

// DiscoveryOf returns the record of a configuration. It is zero for sources that only know the initial members.
func DiscoveryOf(c Config) Discovery {
	switch s := PeerSourceOf(c); {
	case s.Flag == execPeers.Flag:
		return Discovery{Flag: s.Flag}
	case s.ListsMembers && (s.Flag != staticPeers.Flag || c.Autopilot):
		return Discovery{Flag: s.Flag, Value: bootstrap.HideUsers(s.value(c)), SRVName: c.DiscoverySRVName, Server: c.DiscoverySRVServer}
	}
	return Discovery{}
}

// Apply returns c with the recorded source, unless c has a source or the record has no value.
func (d Discovery) Apply(c Config) Config {
	if PeerSourceOf(c).Flag != "" {
		if c.DiscoverySRV == d.Value {
			c.DiscoverySRVName = cmp.Or(c.DiscoverySRVName, d.SRVName)
		}
		return c
	}

	switch d.Flag {
	case staticPeers.Flag:
		c.InitialCluster = d.Value
		c.Autopilot = true
	case srvPeers.Flag:
		c.DiscoverySRV = d.Value
		c.DiscoverySRVName = d.SRVName
		c.DiscoverySRVServer = d.Server
	case dnsPeers.Flag:
		c.DiscoveryDNS = d.Value
		c.DiscoverySRVServer = d.Server
	}
	return c
}
