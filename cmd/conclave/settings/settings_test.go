package settings

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/bootstrap/discovery"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/globals"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host/datadir"
)

// flagValues gives every flag that reaches daemon.Config a value other than
// its default.
var flagValues = map[string]string{
	"name": "m1", "data-dir": "/d", "wal-dir": "/w",
	"listen-peer-urls": "https://10.0.0.1:2380", "listen-client-urls": "https://10.0.0.1:2379,https://127.0.0.1:2379",
	"listen-metrics-urls": "http://10.0.0.1:2381", "heartbeat-interval": "50", "election-timeout": "500", "pre-vote": "false",
	"discovery-srv": "example.com", "discovery-srv-name": "blue", "discovery-srv-server": "10.0.0.2:53", "discovery-timeout": "90s",
	"discovery-dns": "all.example.com", "discovery-exec": "cat /hosts", "cluster-size": "5", "autopilot": "true", "zone": "z", "leader-priority": "-2",
	"initial-cluster": "m1=https://10.0.0.1:2380", "initial-cluster-state": "existing", "initial-cluster-token": "t",
	"force-new-cluster": "true", "strict-reconfig-check": "false", "max-learners": "3", "serve-as-learner": "true", "replace-dead-after": "34m",
	"initial-advertise-peer-urls": "https://m1.example.com:2380", "advertise-client-urls": "https://m1.example.com:2379",
	"cluster-secret-file": "/s", "adopt-ca": "true", "join-token-file": "/j", "host-key-file": "/hk", "recovery-key-file": "/rk", "join": "https://10.0.0.2:2380",
	"cert-file": "1", "key-file": "2", "client-cert-file": "3", "client-key-file": "4", "client-cert-auth": "true", "client-cert-user": "uri",
	"client-cert-optional": "true", "sni-cert-file": "/sc", "sni-key-file": "/sk", "sni-ca-file": "/sa",
	"login-key-url": "https://k/keys", "login-key-token-file": "/lt", "login-key-ca-file": "/lc",
	"auto-tls": "true", "peer-auto-tls": "true", "self-signed-cert-validity": "2",
	"trusted-ca-file": "5", "client-crl-file": "6", "client-cert-allowed-hostname": "a,b",
	"cipher-suites": "c", "tls-min-version": "TLS1.3", "tls-max-version": "TLS1.3",
	"auth-token": "jwt", "auth-token-ttl": "19", "bcrypt-cost": "20", "auth-min-password-length": "21",
	"peer-cert-file": "7", "peer-key-file": "8", "peer-client-cert-file": "9", "peer-client-key-file": "10",
	"peer-client-cert-auth": "true", "peer-trusted-ca-file": "11", "peer-crl-file": "12", "peer-cert-allowed-cn": "e",
	"peer-cert-allowed-hostname": "f,g", "peer-skip-client-san-verification": "true",
	"quota-backend-bytes": "-1", "max-request-bytes": "9", "max-txn-ops": "10", "max-concurrent-streams": "11",
	"watch-progress-notify-interval": "18s", "compaction-batch-limit": "19", "compaction-sleep-interval": "20ms",
	"socket-reuse-port": "true", "socket-reuse-address": "true", "metrics": "extensive", "client-server": "grpc",
	"warning-apply-duration": "21ms", "warning-unary-request-duration": "22ms", "shutdown-delay": "38s",
	"enable-log-rotation": "true", "log-rotation-config-json": `{"maxsize": 1}`,
	"feature-gates":      "InitialCorruptCheck=false,CompactHashCheck=false,AllBeta=false",
	"corrupt-check-time": "15s", "compact-hash-check-time": "16s", "auto-repair": "false", "scrub-interval": "37s",
	"experimental-enable-lease-checkpoint": "true", "experimental-enable-lease-checkpoint-persist": "true",
	"experimental-initial-corrupt-check": "false", "experimental-compact-hash-check-enabled": "false", "experimental-set-member-localaddr": "false",
	"auto-compaction-mode": "revision", "auto-compaction-retention": "17",
	"background-defrag": "false", "compress-values": "true", "bootstrap-defrag-threshold-megabytes": "14",
	"snapshot-count": "12", "snapshot-catchup-entries": "13",
	"grpc-keepalive-min-time": "1s", "grpc-keepalive-interval": "2s", "grpc-keepalive-timeout": "3s",
	"log-level": "debug", "log-format": "console", "log-outputs": "stdout,/l", "enable-pprof": "true",
	"audit-log": "/a", "audit-level": "all", "audit-fail-closed": "true", "audit-rotation-config-json": `{"maxsize": 2}`, "audit-anchor-interval": "23s",
	"listen-client-http-urls": "https://10.0.0.1:2382", "enable-grpc-gateway": "false", "enable-console": "true", "listen-console-urls": "https://10.0.0.1:2384",
	"cors": "https://a.example,https://b.example", "host-whitelist": "c.example",
	"discovery": "http://d:1/t", "discovery-proxy": "http://p:1",
	"discovery-token": "t", "discovery-endpoints": "http://a:1,http://b:1", "discovery-user": "24", "discovery-password": "25",
	"discovery-cert": "26", "discovery-key": "27", "discovery-cacert": "28",
	"discovery-insecure-transport": "false", "discovery-insecure-skip-tls-verify": "true",
	"discovery-dial-timeout": "29s", "discovery-request-timeout": "30s", "discovery-keepalive-time": "31s", "discovery-keepalive-timeout": "32s",
	"enable-discovery": "true", "listen-discovery-urls": "http://10.0.0.1:2383", "discovery-token-ttl": "33s",
	"listen-dns": "10.0.0.1:53", "dns-domain": "etcd.example.com", "first-state": "/f",
	"server-cert-hosts": "lb.example", "key-passphrase-file": "/p",
	"acme-directory": "https://ca:1/d", "acme-ca-file": "37", "acme-email": "a@b", "acme-eab-file": "38", "acme-hosts": "h,i", "acme-challenge": "tls-alpn-01", "listen-acme": ":39",
	"backup-to": "/b", "backup-every": "35m", "backup-keep": "36d", "backup-encrypt-to": "age1a,/r", "backup-credentials-file": "/c",
	"backup-credentials-source": "container", "backup-proxy": "http://q:1", "backup-continuous": "true", "backup-max-loss": "37s",
	"restore-exact-access": "true", "restore-majority": "true", "restore-from": "/r", "restore-to": "10:42", "restore-incarnation": "ab", "restore-key-file": "/k", "restore-cas": "new", "restore-dry-run": "true", "restore-copy": "true",
}

// wantConfig is the configuration that flagValues describe. A field left at its
// default fails the test below.
var wantConfig = daemon.Config{
	Name: "m1", DataDir: "/d", WalDir: "/w",
	ListenPeerURLs:      daemon.MustParseURLs("https://10.0.0.1:2380"),
	ListenClientURLs:    daemon.MustParseURLs("https://10.0.0.1:2379,https://127.0.0.1:2379"),
	ListenMetricsURLs:   daemon.MustParseURLs("http://10.0.0.1:2381"),
	AdvertisePeerURLs:   daemon.MustParseURLs("https://m1.example.com:2380"),
	AdvertiseClientURLs: daemon.MustParseURLs("https://m1.example.com:2379"),
	InitialCluster:      "m1=https://10.0.0.1:2380", InitialClusterState: "existing", InitialClusterToken: "t", MaxLearners: 3, ServeAsLearner: true, ReplaceDeadAfter: 34 * time.Minute, ForceNewCluster: true,
	DiscoverySRV: "example.com", DiscoverySRVName: "blue", DiscoverySRVServer: "10.0.0.2:53", DiscoveryTimeout: 90 * time.Second,
	DiscoveryDNS: "all.example.com", DiscoveryExec: "cat /hosts", ClusterSize: 5, Autopilot: true, Zone: "z", LeaderPriority: -2,
	ClusterSecretFile: "/s", AdoptCA: true, JoinTokenFile: "/j", HostKeyFile: "/hk", RecoveryKeyFile: "/rk", Join: daemon.MustParseURLs("https://10.0.0.2:2380"),
	ClientTLS: daemon.TLSFiles{CertFile: "1", KeyFile: "2", ClientCertFile: "3", ClientKeyFile: "4", ClientCertAuth: true, AutoTLS: true,
		TrustedCAFile: "5", CRLFile: "6", AllowedHostnames: []string{"a", "b"},
		ACME: daemon.ACME{Directory: "https://ca:1/d", CAFile: "37", Email: "a@b", EABFile: "38", Hosts: []string{"h", "i"}, Challenge: "tls-alpn-01", Listen: ":39"}},
	PeerTLS: daemon.TLSFiles{CertFile: "7", KeyFile: "8", ClientCertFile: "9", ClientKeyFile: "10", ClientCertAuth: true, AutoTLS: true,
		TrustedCAFile: "11", CRLFile: "12", AllowedCNs: []string{"e"}, AllowedHostnames: []string{"f", "g"}, SkipClientSANVerify: true},
	ClientCertUser: "uri", SelfSignedCertValidity: 2,
	CipherSuites: []string{"c"}, TLSMinVersion: "TLS1.3", TLSMaxVersion: "TLS1.3",
	AuthToken: "jwt", AuthTokenTTL: 19, BcryptCost: 20, AuthMinPasswordLength: 21,
	HeartbeatInterval: 50 * time.Millisecond, ElectionTimeout: 500 * time.Millisecond,
	MaxRequestBytes: 9, MaxTxnOps: 10, MaxConcurrentStreams: 11, QuotaBackendBytes: -1,
	AutoCompactionMode: "revision", AutoCompactionRetention: "17", DefragAtStart: 14, CompressValues: true, ClientServer: "grpc", CorruptCheckTime: 15 * time.Second, CompactHashCheckTime: 16 * time.Second,
	ScrubInterval: 37 * time.Second, SnapshotCount: 12, SnapshotCatchUpEntries: 13, WatchProgressInterval: 18 * time.Second,
	KeepAliveMinTime: time.Second, KeepAliveInterval: 2 * time.Second, KeepAliveTimeout: 3 * time.Second,
	CompactionBatchLimit: 19, CompactionSleepInterval: 20 * time.Millisecond,
	SocketReusePort: true, SocketReuseAddress: true, Metrics: daemon.MetricsExtensive,
	WarnApply: 21 * time.Millisecond, WarnRequest: 22 * time.Millisecond, ShutdownDelay: 38 * time.Second,
	EnableLogRotation: true, LogRotation: `{"maxsize": 1}`,
	EnablePprof: true, LogLevel: "debug", LogFormat: "console", LogOutputs: []string{"stdout", "/l"},
	AuditLog: "/a", AuditLevel: "all", AuditFailClosed: true, AuditLogRotation: `{"maxsize": 2}`, AuditAnchorInterval: 23 * time.Second,
	ListenClientHTTPURLs: daemon.MustParseURLs("https://10.0.0.1:2382"),
	CORS:                 []string{"https://a.example", "https://b.example"}, HostWhitelist: []string{"c.example"},
	Discovery: "http://d:1/t", DiscoveryProxy: "http://p:1",
	DiscoveryCluster: discovery.ClusterOptions{
		Token: "t", Endpoints: []string{"http://a:1", "http://b:1"}, User: "24", Password: "25",
		CertFile: "26", KeyFile: "27", CAFile: "28", InsecureSkipVerify: true,
		DialTimeout: 29 * time.Second, RequestTimeout: 30 * time.Second, KeepAliveTime: 31 * time.Second, KeepAliveTimeout: 32 * time.Second,
	},
	EnableConsole: true, ListenConsoleURLs: daemon.MustParseURLs("https://10.0.0.1:2384"), EnableDiscovery: true, ListenDiscoveryURLs: daemon.MustParseURLs("http://10.0.0.1:2383"), DiscoveryTokenTTL: 33 * time.Second,
	ListenDNS: "10.0.0.1:53", DNSDomain: "etcd.example.com", FirstState: "/f",
	ClientCertOptional: true, LoginKeyURL: "https://k/keys", LoginKeyTokenFile: "/lt", LoginKeyCAFile: "/lc",
	SNICertFile: "/sc", SNIKeyFile: "/sk", SNICAFile: "/sa",
	ServerCertHosts: []string{"lb.example"}, KeyPassphraseFile: "/p",
	BackupTo: "/b", BackupEvery: 35 * time.Minute, BackupKeep: "36d", BackupEncryptTo: []string{"age1a", "/r"}, BackupCredentialsFile: "/c",
	BackupCredentialsSource: "container", BackupProxy: "http://q:1", BackupContinuous: true, BackupMaxLoss: 37 * time.Second,
	RestoreExactAccess: true, RestoreMajority: true, RestoreFrom: "/r", RestoreTo: "10:42", RestoreIncarnation: "ab", RestoreKeyFile: "/k", RestoreCAs: "new", RestoreDryRun: true, RestoreCopy: true,
}

// Flags, environment and file are three ways to say the same; each must reach
// every field, and no two flags the same one.
func TestServerSettings_threeWays(t *testing.T) {
	var flags []Given
	var environ []string
	var file strings.Builder
	for _, f := range Flags() {
		if f.set == nil {
			continue
		}
		value, ok := flagValues[f.Name]
		if !ok {
			t.Fatalf("--%s has no value here", f.Name)
		}
		flags = append(flags, Given{Name: f.Name, Value: value})
		// Alternate between the two prefixes of variables.
		environ = append(environ, globals.Variable(serverPrefixes[len(environ)%2], f.Name)+"="+value)
		file.WriteString(f.Name + ": '" + value + "'\n")
	}

	path := filepath.Join(t.TempDir(), "conclave.yaml")
	if err := os.WriteFile(path, []byte(file.String()), 0o600); err != nil {
		t.Fatal(err)
	}

	for way, input := range map[string]struct {
		flags   []Given
		environ []string
	}{
		"flags":       {flags: flags},
		"environment": {environ: environ},
		"file":        {flags: []Given{{Name: "config-file", Value: path}}},
	} {
		s, err := New(input.flags, input.environ)
		if err != nil {
			t.Errorf("%s: %v", way, err)
		} else if !reflect.DeepEqual(s.Config, wantConfig) {
			t.Errorf("%s: got\n%+v, want\n%+v", way, s.Config, wantConfig)
		}
	}
}

func TestServerSettings_warnings(t *testing.T) {
	s, err := New(nil, []string{
		"ETCD_SNAPSHOT_CONT=1", "CONCLAVE_ENDPOINTS=y", "ETCD_UNSUPPORTED_ARCH=arm", "PATH=/bin",
	})
	if err != nil {
		t.Fatal(err)
	}
	want := "unrecognized environment variable ETCD_SNAPSHOT_CONT; did you mean ETCD_SNAPSHOT_COUNT?"
	if len(s.Warnings) != 1 || s.Warnings[0] != want {
		t.Errorf("got %q, want only %q", s.Warnings, want)
	}
}

// The Service variables that Kubernetes injects are ignored. Settings with a similar suffix still apply, and
// typos in them are reported.
func TestServerSettings_variablesOfServices(t *testing.T) {
	t.Parallel()
	var environ []string
	for _, service := range []string{"CONCLAVE", "ETCD", "CONCLAVE_CLIENT", "ETCD_HEADLESS", "CONCLAVE_SOCKET_REUSE"} {
		for _, v := range []string{
			"_SERVICE_HOST=10.96.0.7", "_SERVICE_PORT=2379", "_SERVICE_PORT_CLIENT=2379", "_SERVICE_PORT_PEER_TLS=2380", "_PORT=tcp://10.96.0.7:2379",
			"_PORT_2379_TCP=tcp://10.96.0.7:2379", "_PORT_2379_TCP_PROTO=tcp", "_PORT_2379_TCP_PORT=2379", "_PORT_2379_TCP_ADDR=10.96.0.7",
		} {
			environ = append(environ, service+v)
		}
	}

	s, err := New(nil, environ)
	if err != nil {
		t.Fatal(err)
	}
	if len(s.Warnings) > 0 || !reflect.DeepEqual(s.Config, daemon.NewConfig()) {
		t.Errorf("warnings %q, settings %+v", s.Warnings, s.Config)
	}

	s, err = New(nil, []string{"CONCLAVE_SOCKET_REUSE_PORT=true", "ETCD_SOCKET_REUS_PORT=true"})
	if err != nil {
		t.Fatal(err)
	}
	if !s.Config.SocketReusePort || len(s.Warnings) != 1 || !strings.Contains(s.Warnings[0], "did you mean ETCD_SOCKET_REUSE_PORT?") {
		t.Errorf("warnings %q, settings %+v", s.Warnings, s.Config)
	}
}

func TestServerSettings_unknownKeys(t *testing.T) {
	path := filepath.Join(t.TempDir(), "etcd.yaml")
	text := "proxy: 'off'\nnme: m1\nsocket-options:\n  reuse-prt: true\npeer-transport-security:\nmax-wals: 5\ncors:\n"
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	s, err := New([]Given{{Name: "config-file", Value: path}}, nil)
	if err != nil {
		t.Fatal(err)
	}

	warnings := strings.Join(s.Warnings, "\n")
	for _, want := range []string{"ignoring unknown key proxy", "nme; did you mean name?", "reuse-prt in socket-options; did you mean reuse-port?"} {
		if !strings.Contains(warnings, want) {
			t.Errorf("no warning says %q: %s", want, warnings)
		}
	}
	if !reflect.DeepEqual(s.Config, daemon.NewConfig()) {
		t.Errorf("unknown keys changed the settings: %+v", s.Config)
	}
}

// Spelling out etcd's defaults asks for nothing and is accepted.
func TestRefusedFlags_defaultsAccepted(t *testing.T) {
	for _, r := range unsupportedFlags {
		flag, _ := Named(r.name)
		for _, value := range append(r.accept, "") {
			s := &Settings{given: map[string]string{}}
			if err := s.set(flag, value); err != nil {
				t.Errorf("--%s=%s: %v", r.name, value, err)
			}
		}
		s := &Settings{given: map[string]string{}}
		if err := s.set(flag, "something-else"); err == nil {
			t.Errorf("--%s takes any value", r.name)
		} else if !strings.Contains(err.Error(), "something-else") {
			t.Errorf("--%s: the refusal does not show the value: %v", r.name, err)
		}
	}
}

// The page about flags has every one that is not honoured.
func TestRefusedFlags_documented(t *testing.T) {
	page, err := os.ReadFile(filepath.Join("..", "..", "..", "docs", "reference", "settings.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range unsupportedFlags {
		if !strings.Contains(string(page), "`--"+r.name+"`") {
			t.Errorf("docs/reference/settings.md says nothing about --%s", r.name)
		}
		if flag, ok := Named(r.name); !ok || !flag.noop {
			t.Errorf("--%s is honoured, too", r.name)
		}
	}
}

// The default secret file is used if it exists. If it is unreadable, the start fails instead of continuing
// without it.
func TestServerSettings_defaultSecret(t *testing.T) {
	dir := t.TempDir()
	secret := filepath.Join(dir, "cluster.secret")
	saveErr := datadir.At(dir, "").Save(datadir.Identity{Started: true, PeerURLs: []string{"http://a:2380"}})
	if err := os.WriteFile(secret, nil, 0o600); err != nil || saveErr != nil {
		t.Fatal(err, saveErr)
	}

	for _, tt := range []struct {
		name, path, want string
		flags            []Given
	}{
		{"there", secret, secret, nil},
		{"not there", filepath.Join(dir, "none", "cluster.secret"), "", nil},
		{"out of reach", filepath.Join(secret, "cluster.secret"), filepath.Join(secret, "cluster.secret"), nil},
		{"another given", secret, "/other", []Given{{Name: "cluster-secret-file", Value: "/other"}}},
		{"none wanted", secret, "", []Given{{Name: "cluster-secret-file", Value: ""}}},
		{"certificates given", secret, "", []Given{{Name: "cert-file", Value: "c.pem"}}},
		{"a plaintext member", secret, "", []Given{{Name: "data-dir", Value: dir}}},
		{"a member with self-signed ones", secret, "", []Given{{Name: "data-dir", Value: dir}, {Name: "auto-tls", Value: "true"}}},
		{"an adoption", secret, secret, []Given{{Name: "data-dir", Value: dir}, {Name: "cert-file", Value: "c.pem"}, {Name: "adopt-ca", Value: "true"}}},
		{"self-signed ones", secret, secret, []Given{{Name: "auto-tls", Value: "true"}}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s, err := New(tt.flags, nil)
			if err != nil {
				t.Fatal(err)
			}

			s.UseDefaultSecret(tt.path)
			if got := s.Config.ClusterSecretFile; got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

// The flag names of older etcd versions are aliases of their replacements.
func TestServerSettings_experimentalNames(t *testing.T) {
	s, err := New([]Given{
		{Name: "experimental-watch-progress-notify-interval", Value: "5s"}, {Name: "experimental-compaction-batch-limit", Value: "7"},
		{Name: "experimental-memory-mlock", Value: "false"}, {Name: "experimental-enable-lease-checkpoint", Value: "true"},
	}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if s.Config.WatchProgressInterval != 5*time.Second || s.Config.CompactionBatchLimit != 7 {
		t.Errorf("got %+v", s.Config)
	}
	if got := strings.Join(s.Warnings, "\n"); got != "these etcd settings have no effect in conclave: --experimental-memory-mlock" {
		t.Errorf("warnings: %s", got)
	}
}

// Passing a flag's documented default changes nothing. Some defaults are only described in prose.
func TestFlags_defaultsCanBeGiven(t *testing.T) {
	skipped := []string{
		"data-dir", "discovery-srv-server", "initial-cluster", "initial-advertise-peer-urls", "advertise-client-urls", "cluster-secret-file",
		"cipher-suites", "cors", "host-whitelist", "tls-max-version", "log-outputs", "audit-log", "backup-to", "backup-encrypt-to", "backup-credentials-file",
		"acme-ca-file", "acme-hosts", "listen-acme", "key-passphrase-file", "host-key-file", "restore-from", "restore-to", "restore-cas",
		"backup-every", "backup-keep", "backup-credentials-source", "backup-max-loss", // given without --backup-to they are refused
		"auto-compaction-retention",
	}

	checked := 0
	for _, f := range Flags() {
		if f.Default == "" || slices.Contains(skipped, f.Name) {
			continue
		}

		c := *defaults()
		if err := f.set(&c, f.Default); err != nil {
			t.Errorf("--%s %s: %v", f.Name, f.Default, err)
		}
		if !reflect.DeepEqual(c, *defaults()) {
			t.Errorf("--%s %s differs from the actual default", f.Name, f.Default)
		}
		checked++
	}

	if checked < 40 {
		t.Errorf("only %d flags show a default", checked)
	}
}

// Only a member without a retention compacts early, so an explicit hour must differ from the default.
func TestServerSettings_explicitRetention(t *testing.T) {
	file := func(text string) []Given {
		path := filepath.Join(t.TempDir(), "conclave.yaml")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return []Given{{Name: "config-file", Value: path}}
	}

	for name, c := range map[string]struct {
		flags   []Given
		environ []string
		want    string
	}{
		"nothing":         {},
		"only the mode":   {flags: file("auto-compaction-mode: periodic")},
		"flag":            {flags: []Given{{Name: "auto-compaction-retention", Value: "1h"}}, want: "1h"},
		"variable":        {environ: []string{"CONCLAVE_AUTO_COMPACTION_RETENTION=1h"}, want: "1h"},
		"etcd's variable": {environ: []string{"ETCD_AUTO_COMPACTION_RETENTION=1h"}, want: "1h"},
		"file":            {flags: file("auto-compaction-retention: 1h"), want: "1h"},
		"zero in a file":  {flags: file("auto-compaction-retention: 0"), want: "0"},
	} {
		s, err := New(c.flags, c.environ)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got := s.Config.WithDefaults().AutoCompactionRetention; got != c.want {
			t.Errorf("%s: retention %q, want %q", name, got, c.want)
		}
	}
}
