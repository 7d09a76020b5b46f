package config

import (
	"reflect"
	"testing"
)

func TestDiscovery_recordAndApply(t *testing.T) {
	const list, server = "a=https://a.test:2380", "192.0.2.1:53"
	for name, tt := range map[string]struct {
		config   Config
		want     Discovery
		repeated bool // Apply restores the configuration
	}{
		"none":                {},
		"static list":         {config: Config{InitialCluster: list}},
		"registry":            {config: Config{Discovery: "https://registry.test/token"}},
		"command":             {config: Config{DiscoveryExec: "list-hosts --password=secret"}, want: Discovery{Flag: "discovery-exec"}},
		"list with autopilot": {Config{InitialCluster: list, Autopilot: true}, Discovery{Flag: "initial-cluster", Value: list}, true},
		"name":                {Config{DiscoveryDNS: "peers.test", DiscoverySRVServer: server}, Discovery{Flag: "discovery-dns", Value: "peers.test", Server: server}, true},
		"SRV":                 {Config{DiscoverySRV: "peers.test", DiscoverySRVName: "x"}, Discovery{Flag: "discovery-srv", Value: "peers.test", SRVName: "x"}, true},
	} {
		got := DiscoveryOf(tt.config)
		if got != tt.want {
			t.Errorf("%s: recorded %+v, want %+v", name, got, tt.want)
		}

		var want Config
		if tt.repeated {
			want = tt.config
		}
		if !reflect.DeepEqual(got.Apply(Config{}), want) {
			t.Errorf("%s: Apply returns another configuration", name)
		}
	}
}

func TestDiscovery_flagOverridesTheRecord(t *testing.T) {
	recorded := Discovery{Flag: "discovery-srv", Value: "old.test", SRVName: "x"}
	if c := recorded.Apply(Config{DiscoveryDNS: "new.test"}); c.DiscoveryDNS != "new.test" || c.DiscoverySRV != "" || c.DiscoverySRVName != "" {
		t.Errorf("another source: got %+v", DiscoveryOf(c))
	}
	if c := recorded.Apply(Config{DiscoverySRV: "old.test"}); c.DiscoverySRVName != "x" {
		t.Errorf("the same domain: got the name %q", c.DiscoverySRVName)
	}
}
