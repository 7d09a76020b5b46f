package config

import (
	"crypto/tls"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestParseURLs_sortedOnce(t *testing.T) {
	urls, err := ParseURLs(" http://10.0.0.2:2380,http://10.0.0.1:2380 ,http://10.0.0.2:2380, ")
	if err != nil {
		t.Fatal(err)
	}
	if want := []string{"http://10.0.0.1:2380", "http://10.0.0.2:2380"}; !slices.Equal(urls.Strings(), want) {
		t.Errorf("got %q, want %q", urls.Strings(), want)
	}
	if urls, err := ParseURLs(""); err != nil || urls != nil {
		t.Errorf("empty list: got %v, %v", urls, err)
	}
}

func TestParseURLs_refused(t *testing.T) {
	for list, want := range map[string]string{
		"http://10.0.0.1":                      "http://10.0.0.1:2379 for clients",
		"http://10.0.0.1:":                     "http://10.0.0.1:2379 for clients",
		"http://[::1]":                         "http://[::1]:2379 for clients",
		"localhost:2379":                       "use scheme://host:port",
		"10.0.0.1:2379":                        "use scheme://host:port",
		"unix://":                              "has no socket path",
		"unix:///run/":                         "has no socket path",
		"unix:///run/x?y":                      "must not contain a query",
		"unixs:///" + strings.Repeat("x", 103): "must be at most 103 bytes",
		"ftp://10.0.0.1:21":                    "scheme must be http, https, unix, or unixs",
		"http://10.0.0.1:65536":                "not a number from 0 to 65535",
		"http://10.0.0.1:x":                    "is not a URL",
		"http://10.0.0.1:1/a":                  "must not contain a path",
		"http://a:b@10.0.0.1:1":                `must not contain a path, a query or a user: "http://***@10.0.0.1:1"`,
		"http://a:b@c:d@10.0.0.1":              `"http://***@10.0.0.1"`,
		"x://a:b@10.0.0.1:1":                   `"x://***@10.0.0.1:1"`,
		" , ":                                  "contains no URL",
		"http://fd00::1:2380":                  "as in http://[fd00::1]:2380",
		"http://10.0.0.1:1?x=y":                "must not contain a path",
		"http://10.0.0.1:1;http://b":           "is not a URL",
	} {
		if urls, err := ParseURLs(list); err == nil {
			t.Errorf("%s: got %s, want an error", list, urls)
		} else if !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %q, want it to say %q", list, err, want)
		}
	}
}

func TestConfig_defaults(t *testing.T) {
	cfg := NewConfig()
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}

	cfg = cfg.WithDefaults()
	for setting, gotAndWant := range map[string][2]string{
		"name":             {cfg.Name, "default"},
		"data directory":   {cfg.DataDir, "default.conclave"},
		"listen peers":     {cfg.ListenPeerURLs.String(), "http://localhost:2380"},
		"listen clients":   {cfg.ListenClientURLs.String(), "http://localhost:2379"},
		"advertise peer":   {cfg.AdvertisePeerURLs.String(), "http://localhost:2380"},
		"advertise client": {cfg.AdvertiseClientURLs.String(), "http://localhost:2379"},
		"initial cluster":  {cfg.InitialCluster, "default=http://localhost:2380"},
	} {
		if gotAndWant[0] != gotAndWant[1] {
			t.Errorf("%s: got %q, want %q", setting, gotAndWant[0], gotAndWant[1])
		}
	}

	if cfg.RequestTimeout() != 7*time.Second {
		t.Errorf("request timeout: got %s, want etcd's 7 s", cfg.RequestTimeout())
	}
}

func TestConfig_defaultsWithSecret(t *testing.T) {
	cfg := NewConfig()
	cfg.ClusterSecretFile = "/s"
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	cfg = cfg.WithDefaults()
	if got, want := cfg.InitialCluster, "default=https://localhost:2380"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := cfg.ListenClientURLs.String(); got != "https://localhost:2379" {
		t.Errorf("clients: got %q, want https", got)
	}
}

// If only the listen URLs or only the advertised URLs are set, the others are derived from them.
// A wildcard address cannot be dialed, so the address of the default route replaces it.
func TestConfig_defaultsOfPeerURLs(t *testing.T) {
	routed := Network{DefaultAddr: "10.0.0.1", Addrs: []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fd00::1")}}
	for _, tt := range []struct {
		host                      Network
		listen, advertise, peers  string // given
		listened, told, inCluster string // expected listen URLs, advertised URLs and initial cluster
	}{
		{routed, "http://0.0.0.0:1380,http://10.0.0.9:1380", "", "", "http://0.0.0.0:1380,http://10.0.0.9:1380",
			"http://10.0.0.1:1380,http://10.0.0.9:1380", "a=http://10.0.0.1:1380,a=http://10.0.0.9:1380"},
		{routed, "http://[::]:1380", "", "", "http://[::]:1380", "http://10.0.0.1:1380", "a=http://10.0.0.1:1380"},
		{Network{DefaultAddr: "fd00::1"}, "http://[::]:1380", "", "", "http://[::]:1380", "http://[fd00::1]:1380", "a=http://[fd00::1]:1380"},
		{Network{}, "http://0.0.0.0:1380", "", "", "http://0.0.0.0:1380", "http://localhost:1380", "a=http://localhost:1380"},
		// The member's entry in the list says how others reach it.
		{routed, "http://0.0.0.0:1380", "", "a=http://localhost:1380", "http://0.0.0.0:1380", "", "a=http://localhost:1380"},

		{routed, "", "http://10.0.0.1:1380", "", "http://10.0.0.1:1380", "http://10.0.0.1:1380", "a=http://10.0.0.1:1380"},
		{routed, "", "http://[fd00:0::1]:1380", "", "http://[fd00:0::1]:1380", "http://[fd00:0::1]:1380", "a=http://[fd00:0::1]:1380"},
		{routed, "", "http://localhost:1380", "", "http://localhost:1380", "http://localhost:1380", "a=http://localhost:1380"},
		{routed, "", "http://192.0.2.1:1380", "", "http://:1380", "http://192.0.2.1:1380", "a=http://192.0.2.1:1380"},
		{routed, "", "http://m1:1380,http://10.0.0.1:1380,http://m2:1380,http://m2:1381", "", "http://:1380,http://:1381",
			"http://10.0.0.1:1380,http://m1:1380,http://m2:1380,http://m2:1381", "a=http://10.0.0.1:1380,a=http://m1:1380,a=http://m2:1380,a=http://m2:1381"},
		{routed, "", "unix://localhost:1380", "", "unix://localhost:1380", "unix://localhost:1380", "a=unix://localhost:1380"},
	} {
		cfg := NewConfig()
		cfg.Name = "a"
		cfg.InitialCluster = tt.peers
		cfg.ListenPeerURLs = MustParseURLs(tt.listen)
		cfg.AdvertisePeerURLs = MustParseURLs(tt.advertise)
		if err := cfg.Validate(); err != nil {
			t.Errorf("%+v: %v", tt, err)
		}

		cfg = cfg.withDefaults(tt.host)
		if got := cfg.ListenPeerURLs.String(); got != tt.listened {
			t.Errorf("%q, %q: listens on %q, want %q", tt.listen, tt.advertise, got, tt.listened)
		}
		if got := cfg.AdvertisePeerURLs.String(); got != tt.told {
			t.Errorf("%q, %q: advertises %q, want %q", tt.listen, tt.advertise, got, tt.told)
		}
		if cfg.InitialCluster != tt.inCluster || cfg.DataDir != "a.conclave" || cfg.ListenClientURLs.String() != "http://localhost:2379" {
			t.Errorf("%q, %q: got %q in %q, clients at %s", tt.listen, tt.advertise, cfg.InitialCluster, cfg.DataDir, cfg.ListenClientURLs)
		}
	}
}

func TestDefaultInterface(t *testing.T) {
	const header = "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT \n"
	for _, tt := range []struct {
		table, name string
		v4          bool
	}{
		{header, "", false},
		{header + "wlan0\t00000000\tFE00090A\t0003\t0\t0\t600\t00000000\t0\t0\t0\n" +
			"eth0\t0000090A\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0\n" +
			"eth1\t00000000\tFE00090A\t0003\t0\t0\t100\t00000000\t0\t0\t0\n", "eth1", true},
		{strings.Repeat("0", 32) + " 00 " + strings.Repeat("0", 32) + " 00 " + strings.Repeat("0", 32) + " ffffffff 00000001 00000000 00200200       lo\n" +
			strings.Repeat("0", 32) + " 00 " + strings.Repeat("0", 32) + " 00 fd000000000000000000000000000001 00000400 00000002 00000000 00000003     eth0\n", "eth0", false},
	} {
		if name, v4 := defaultInterface(strings.NewReader(tt.table)); name != tt.name || v4 != tt.v4 {
			t.Errorf("got %q, %v, want %q, %v from\n%s", name, v4, tt.name, tt.v4, tt.table)
		}
	}
}

// With SRV discovery, the name and the URLs come from this host's record, so they get no defaults.
// The data directory does, because it is needed before discovery.
func TestConfig_defaultsWithSRV(t *testing.T) {
	cfg := NewConfig()
	cfg.DiscoverySRV = "example.com"
	cfg.ListenClientURLs = MustParseURLs("http://10.0.0.1:2379")
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	cfg = cfg.WithDefaults()
	if cfg.Name != "" || cfg.InitialCluster != "" || cfg.ListenPeerURLs != nil || cfg.AdvertisePeerURLs != nil || cfg.AdvertiseClientURLs != nil {
		t.Errorf("filled in before discovery: %+v", cfg)
	}
	if cfg.DataDir != "default.conclave" {
		t.Errorf("got directory %q", cfg.DataDir)
	}
}

func TestConfig_refused(t *testing.T) {
	file := filepath.Join(t.TempDir(), "f.pem")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}

	for want, change := range map[string]func(*Config){
		"--name":                          func(c *Config) { c.Name = "a b" },
		"at most 255":                     func(c *Config) { c.Name = strings.Repeat("n", 256) },
		"name of the default data":        func(c *Config) { c.Name = ".." },
		"--listen-peer-urls: expected IP": func(c *Config) { c.ListenPeerURLs = MustParseURLs("http://m1.example.com:2380") },
		"unexpected empty host":           func(c *Config) { c.AdvertiseClientURLs = MustParseURLs("http://:2379") },
		"--listen-peer-urls and --listen-metrics-urls both listen on 10.0.0.1:2380": func(c *Config) {
			c.ListenPeerURLs = MustParseURLs("http://10.0.0.1:2380")
			c.ListenMetricsURLs = MustParseURLs("http://10.0.0.1:2380")
		},
		"--initial-cluster-state":                    func(c *Config) { c.InitialClusterState = "" },
		"--enable-console requires the JSON gateway": func(c *Config) { c.EnableConsole, c.EnableGRPCGateway = true, false },
		"--listen-console-urls http://127.0.0.1:2384: the console receives passwords": func(c *Config) {
			c.ListenConsoleURLs = MustParseURLs("http://127.0.0.1:2384")
		},
		"--listen-console-urls: TLS key/cert":     func(c *Config) { c.ListenConsoleURLs = MustParseURLs("https://127.0.0.1:2384") },
		"--discovery-srv-name":                    func(c *Config) { c.DiscoverySRVName = "x" },
		"--discovery-timeout 0s":                  func(c *Config) { c.DiscoverySRV, c.DiscoveryTimeout = "example.com", 0 },
		"such as 10.0.0.2:53":                     func(c *Config) { c.DiscoverySRV, c.DiscoverySRVServer = "example.com", "10.0.0.2" },
		"--heartbeat-interval must be":            func(c *Config) { c.HeartbeatInterval = 0 },
		"--election-timeout must be":              func(c *Config) { c.ElectionTimeout = 0 },
		"at least as 5 times":                     func(c *Config) { c.ElectionTimeout = 499 * time.Millisecond },
		"less than 50000ms":                       func(c *Config) { c.ElectionTimeout = 51 * time.Second },
		"--grpc-keepalive-timeout":                func(c *Config) { c.KeepAliveTimeout = -1 },
		"--max-request-bytes":                     func(c *Config) { c.MaxRequestBytes = 0 },
		"--snapshot-catchup-entries":              func(c *Config) { c.SnapshotCatchUpEntries = 0 },
		"--max-txn-ops":                           func(c *Config) { c.MaxTxnOps = 0 },
		"--max-concurrent-streams":                func(c *Config) { c.MaxConcurrentStreams = 0 },
		"--watch-progress-notify":                 func(c *Config) { c.WatchProgressInterval = time.Millisecond },
		"--peer-key-file":                         func(c *Config) { c.PeerTLS.KeyFile = file },
		"--client-crl-file requires":              func(c *Config) { c.ClientTLS.CRLFile = file },
		"--peer-client-cert-auth requires":        func(c *Config) { c.PeerTLS.ClientCertAuth = true },
		"--peer-cert-allowed-cn requires":         func(c *Config) { c.PeerTLS.AllowedCNs = []string{"m1"} },
		"--peer-cert-allowed-hostname requires":   func(c *Config) { c.PeerTLS.AllowedHostnames = []string{"m1"} },
		"--client-cert-allowed-hostname requires": func(c *Config) { c.ClientTLS.AllowedHostnames = []string{"m1"} },
		"--peer-trusted-ca-file: open":            func(c *Config) { c.PeerTLS.TrustedCAFile = file + "x" },
		"--listen-client-urls: TLS key":           func(c *Config) { c.ListenClientURLs, c.AdvertiseClientURLs = https(2379), https(2379) },
		"--initial-advertise-peer-urls:":          func(c *Config) { c.AdvertisePeerURLs = https(2380) },
		"are mutually exclusive":                  func(c *Config) { c.ClusterSecretFile, c.PeerTLS.AllowedCNs = "/s", []string{"a"} },
		"min version (TLS1.3)":                    func(c *Config) { c.TLSMinVersion, c.TLSMaxVersion = "TLS1.3", "TLS1.2" },
		"cipher suites cannot be":                 func(c *Config) { c.TLSMinVersion, c.CipherSuites = "TLS1.3", []string{goodSuite} },
		"is insecure":                             func(c *Config) { c.CipherSuites = []string{"TLS_RSA_WITH_RC4_128_SHA"} },
		"unexpected TLS cipher suite":             func(c *Config) { c.CipherSuites = []string{"ROT13"} },
		"--log-level":                             func(c *Config) { c.LogLevel = "loud" },
		"--log-format":                            func(c *Config) { c.LogFormat = "xml" },
	} {
		cfg := NewConfig()
		change(&cfg)
		if err := cfg.Validate(); err == nil {
			t.Errorf("%s: accepted", want)
		} else if !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("got %q, want one line that says %q", err, want)
		}
	}
}

const goodSuite = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"

func https(port int) URLs {
	if port == 2379 {
		return MustParseURLs("https://127.0.0.1:2379")
	}
	return MustParseURLs("https://127.0.0.1:2380")
}

func TestConfig_sentinels(t *testing.T) {
	cfg := NewConfig()
	cfg.InitialCluster = "a=http://10.0.0.1:2380"
	cfg.DiscoverySRV = "example.com"
	if err := cfg.Validate(); !errors.Is(err, ErrPeerSources) {
		t.Errorf("two sources: got %v", err)
	}

	cfg = NewConfig()
	cfg.ListenClientURLs = MustParseURLs("http://10.0.0.1:2379")
	if err := cfg.Validate(); !errors.Is(err, ErrAdvertiseClientURLs) {
		t.Errorf("nothing advertised: got %v", err)
	}
}

func TestConfig_ownCertificates(t *testing.T) {
	file := filepath.Join(t.TempDir(), "f.pem")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}

	cfg := NewConfig()
	cfg.ClientTLS = TLSFiles{CertFile: file, KeyFile: file, TrustedCAFile: file, ClientCertAuth: true}
	cfg.CipherSuites = []string{goodSuite}
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}

	if ids, err := cfg.CipherSuiteIDs(); err != nil || !slices.Equal(ids, []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256}) {
		t.Errorf("suites: got %v, %v", ids, err)
	}
	if lo, hi := cfg.TLSVersions(); lo != tls.VersionTLS12 || hi != 0 {
		t.Errorf("versions: got %x to %x", lo, hi)
	}

	filled := cfg.WithDefaults()
	if filled.ListenClientURLs.String() != "https://localhost:2379" || filled.ListenPeerURLs.String() != "http://localhost:2380" {
		t.Errorf("got %s for clients and %s for peers", filled.ListenClientURLs, filled.ListenPeerURLs)
	}

	// Certificates beside a plain URL are allowed, with a warning, unless clients must have one.
	cfg.ClientTLS.ClientCertAuth = false
	cfg.ListenClientURLs = MustParseURLs("http://127.0.0.1:2379")
	cfg.AdvertiseClientURLs = cfg.ListenClientURLs
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	if w := cfg.Warnings(); len(w) != 1 || !strings.Contains(w[0], "http://127.0.0.1:2379 is plaintext") {
		t.Errorf("got warnings %q", w)
	}
}

// http and https clients may share a port. Only one flag may listen on a socket file.
func TestConfig_listeners(t *testing.T) {
	for _, tt := range []struct{ clients, metrics, refusal string }{
		{"http://127.0.0.1:1,https://127.0.0.1:1", "http://127.0.0.1:2", ""},
		{"unix:///run/a,unixs:///run/a", "unix:///run/b", ""},
		{"http://127.0.0.1:1", "http://127.0.0.1:1", "--listen-client-urls and --listen-metrics-urls both listen on 127.0.0.1:1: use a separate port for each"},
		{"unix:///run/a", "unix:///run/a", "both listen on /run/a: use a separate file for each"},
		{"unixs:///run/a", "", "TLS key/cert (--cert-file, --key-file) must be provided for url unixs:///run/a"},
	} {
		c := NewConfig()
		c.ListenClientURLs = MustParseURLs(tt.clients)
		c.ListenMetricsURLs = MustParseURLs(tt.metrics)
		c.AdvertiseClientURLs = c.ListenClientURLs
		if !strings.Contains(tt.refusal, "TLS") {
			c.ClusterSecretFile = "/s"
		}

		err := c.Validate()
		unexpectedError := tt.refusal == "" && err != nil
		missingError := tt.refusal != "" && (err == nil || !strings.Contains(err.Error(), tt.refusal))
		if unexpectedError || missingError {
			t.Errorf("%s, %s: %v", tt.clients, tt.metrics, err)
		}
	}
}

// Invalid values of the metrics, duration and log rotation flags are refused.
func TestConfig_reports(t *testing.T) {
	for want, change := range map[string]func(*Config){
		`--metrics "all": use basic or extensive`: func(c *Config) { c.Metrics = "all" },
		"--shutdown-delay -1s":                    func(c *Config) { c.ShutdownDelay = -time.Second },
		"--warning-apply-duration -1s":            func(c *Config) { c.WarnApply = -time.Second },
		"--warning-unary-request-duration -1s":    func(c *Config) { c.WarnRequest = -time.Second },
		"--compaction-sleep-interval -1s":         func(c *Config) { c.CompactionSleepInterval = -time.Second },
		"--enable-log-rotation":                   func(c *Config) { c.EnableLogRotation = true },
	} {
		c := NewConfig()
		change(&c)
		if err := c.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// Two processes can share a port if both ask for it.
func TestListener_reusePort(t *testing.T) {
	c := NewConfig()
	c.SocketReusePort = true
	first, err := ListenConfig(c).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()

	second, err := ListenConfig(c).Listen(t.Context(), "tcp", first.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	second.Close()

	if third, err := ListenConfig(NewConfig()).Listen(t.Context(), "tcp", first.Addr().String()); err == nil {
		third.Close()
		t.Error("a port is shared without SocketReusePort")
	}

	file, err := ListenConfig(c).Listen(t.Context(), "unix", filepath.Join(testkit.SocketDir(t), "s"))
	if err != nil {
		t.Fatalf("a socket file: %v", err)
	}
	file.Close()
}
