package cluster_test

import (
	"context"
	"crypto"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/discovery"
	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/vault"
)

// fault is a typical operator mistake in the first member's configuration or environment.
type fault struct {
	name      string
	opts      testcluster.Options
	inject    func(t *testing.T, c *testcluster.Cluster, cfg *daemon.Config)
	check     string   // the check that must report it
	wantTexts []string // expected in the check's problem
	// failsStart is set if starting the member must fail with the same words.
	failsStart bool
}

// Before a cluster's first start the doctor names the cause of each fault.
func TestDoctor_faultsBeforeTheStart(t *testing.T) {
	testcluster.RealTime(t, "needs DNS, a discovery service and the host's ports")
	t.Parallel()
	for _, f := range slices.Concat(listFaults(), hostFaults(), certificateFaults()) {
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			c := testcluster.New(t, 3, f.opts)
			cfg := c.Members[0].Config()
			f.inject(t, c, &cfg)
			awaitFinding(t, cfg, f.check, f.wantTexts...)
			if f.failsStart {
				wantStartFailure(t, cfg, f.wantTexts)
			}
		})
	}
}

func wantStartFailure(t *testing.T, cfg daemon.Config, words []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	d, err := daemon.New(cfg, zerolog.Nop())
	if err == nil {
		err = d.Run(ctx)
	}
	for _, w := range words {
		if err == nil || !strings.Contains(err.Error(), w) {
			t.Errorf("the startup error lacks %q: %v", w, err)
		}
	}
}

// wantFinding fails unless a check has found a problem with all the words in it.
func wantFinding(t *testing.T, results []doctor.Result, check string, words ...string) {
	t.Helper()
	if !hasFinding(results, check, words...) {
		t.Errorf("%s does not say %q; problems:\n%s", check, words, formatProblems(results))
	}
}

func hasFinding(results []doctor.Result, check string, words ...string) bool {
	for _, r := range results {
		for _, p := range r.Problems {
			lacks := func(word string) bool { return !strings.Contains(p, word) }
			if r.Check == check && !strings.Contains(p, "\n") && !slices.ContainsFunc(words, lacks) {
				return true
			}
		}
	}
	return false
}

func listFaults() []fault {
	zone := func(t *testing.T, cfg *daemon.Config, records ...dnssrv.Record) {
		server, err := dnssrv.NewServer("example.com", records, zerolog.Nop())
		if err == nil {
			err = server.Start("127.0.0.1:0")
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = server.Close() })
		cfg.InitialCluster = ""
		cfg.DiscoverySRV = "example.com"
		cfg.DiscoverySRVServer = server.Addr()
	}

	member := func(host, addr string) dnssrv.Record {
		r := dnssrv.Record{Host: host + ".example.com", Service: "_etcd-server._tcp", Port: 2380}
		if addr != "" {
			r.Addr = netip.MustParseAddr(addr)
		}
		return r
	}

	return []fault{{
		name: "doubled URL in the list", failsStart: true, check: "peers", wantTexts: []string{"duplicate url"},
		inject: func(_ *testing.T, c *testcluster.Cluster, cfg *daemon.Config) {
			cfg.InitialCluster += ",m4=" + c.Members[1].PeerURL
		},
	}, {
		name: "two members of one name", check: "peers", wantTexts: []string{"2 URLs for the name m1", "a different name for each"},
		inject: func(_ *testing.T, _ *testcluster.Cluster, cfg *daemon.Config) {
			cfg.InitialCluster = strings.Replace(cfg.InitialCluster, "m2=", "m1=", 1)
		},
	}, {
		name: "no record of its own in DNS", check: "peers", wantTexts: []string{"_etcd-server._tcp.example.com"},
		inject: func(t *testing.T, _ *testcluster.Cluster, cfg *daemon.Config) {
			zone(t, cfg, member("m2", "127.0.0.2"), member("m3", "127.0.0.3"))
		},
	}, {
		name: "host in DNS without an address", check: "peers", wantTexts: []string{"m2.example.com", "does not resolve"},
		inject: func(t *testing.T, _ *testcluster.Cluster, cfg *daemon.Config) {
			zone(t, cfg, member("m1", "127.0.0.1"), member("m2", ""))
		},
	}, {
		name: "records for plaintext, and a secret", failsStart: true, opts: testcluster.Options{Secure: true}, check: "peers", wantTexts: []string{"only plaintext records"},
		inject: func(t *testing.T, _ *testcluster.Cluster, cfg *daemon.Config) {
			zone(t, cfg, member("m1", "127.0.0.1"))
		},
	}, {
		name: "name server that does not answer", check: "peers", wantTexts: []string{"timed out", "--discovery-srv-server"},
		inject: func(t *testing.T, _ *testcluster.Cluster, cfg *daemon.Config) {
			silent, err := net.ListenPacket("udp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = silent.Close() })
			cfg.InitialCluster = ""
			cfg.DiscoverySRV = "example.com"
			cfg.DiscoverySRVServer = silent.LocalAddr().String()
		},
	}, {
		name: "discovery service that does not run", check: "peers", wantTexts: []string{"connection refused", "check that the discovery service is running"},
		inject: func(t *testing.T, c *testcluster.Cluster, cfg *daemon.Config) {
			cfg.InitialCluster = ""
			cfg.Discovery = strings.Replace(c.Members[2].ClientURL, "https", "http", 1) + "/token"
		},
	}, {
		name: "discovery token full", failsStart: true, check: "peers", wantTexts: []string{"cluster is full", "conclave member add"},
		inject: func(t *testing.T, c *testcluster.Cluster, cfg *daemon.Config) {
			cfg.InitialCluster = ""
			cfg.Discovery = newToken(t, 2)
			for _, m := range c.Members[1:] {
				registerMember(t, cfg.Discovery, m)
			}
		},
	}, {
		name: "discovery token unknown", failsStart: true, check: "peers", wantTexts: []string{"create a new token"},
		inject: func(t *testing.T, _ *testcluster.Cluster, cfg *daemon.Config) {
			url := newToken(t, 3)
			cfg.InitialCluster = ""
			cfg.Discovery = url[:len(url)-4] + "0000"
		},
	}, {
		name: "two ways to find peers", failsStart: true, check: "settings", wantTexts: []string{"Choose one of"},
		inject: func(_ *testing.T, _ *testcluster.Cluster, cfg *daemon.Config) { cfg.DiscoverySRV = "example.com" },
	}}
}

// newToken serves discovery and returns a URL for a cluster of that size.
func newToken(t *testing.T, size int) string {
	t.Helper()
	file, err := discovery.OpenFile(filepath.Join(t.TempDir(), "registry"))
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(discovery.NewService(file, 0, zerolog.Nop()))
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
		_ = file.Close()
	})

	resp, err := testcluster.HTTPClient(t, nil).Get(fmt.Sprintf("%s/new?size=%d", server.URL, size))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(text))
}

// registerMember registers a member with the discovery service, as its start would.
func registerMember(t *testing.T, address string, m *testcluster.Member) {
	t.Helper()
	source, err := discovery.NewURL(discovery.URLOptions{Address: address})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := source.Lookup(t.Context(), bootstrap.Self{Name: m.Name, PeerURLs: []string{m.PeerURL}}); err != nil {
		t.Fatal(err)
	}
}

func hostFaults() []fault {
	return []fault{{
		name: "port taken", failsStart: true, check: "ports", wantTexts: []string{"--listen-client-urls", "already in use"},
		inject: func(t *testing.T, c *testcluster.Cluster, _ *daemon.Config) {
			occupyPort(t, c.Members[0].ClientURL)
		},
	}, {
		name: "DNS port taken", failsStart: true, check: "ports", wantTexts: []string{"--listen-dns", "already in use"},
		inject: func(t *testing.T, _ *testcluster.Cluster, cfg *daemon.Config) {
			port := testkit.Ports(t, 1)[0]
			occupyPort(t, "http://127.0.0.1:"+port)
			cfg.ListenDNS = "127.0.0.1:" + port
			cfg.DNSDomain = "example.com"
		},
	}, {
		name: "address of another host", failsStart: true, check: "ports", wantTexts: []string{"--listen-client-urls", "not an address of this host"},
		inject: func(_ *testing.T, _ *testcluster.Cluster, cfg *daemon.Config) {
			cfg.ListenClientURLs = daemon.MustParseURLs("http://192.0.2.1:2379")
		},
	}, {
		name: "firewall that drops", check: "members", wantTexts: []string{"m2", "is unreachable", "firewalls"},
		inject: func(_ *testing.T, c *testcluster.Cluster, cfg *daemon.Config) {
			dial := cfg.Dial
			cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
				if strings.HasSuffix(c.Members[1].PeerURL, addr) {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return dial(ctx, network, addr)
			}
		},
	}, {
		name: "process that hangs", check: "members", wantTexts: []string{"m2", "accepts connections but does not respond"},
		inject: func(t *testing.T, c *testcluster.Cluster, _ *daemon.Config) { occupyPort(t, c.Members[1].PeerURL) },
	}, {
		name: "clock", check: "this-clock", wantTexts: []string{"this host's clock is out of sync", "timedatectl"},
		inject: func(t *testing.T, c *testcluster.Cluster, _ *daemon.Config) {
			for _, m := range c.Members[1:] {
				server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					w.Header().Set("Date", time.Now().Add(time.Hour).UTC().Format(http.TimeFormat))
					http.Error(w, "this member is starting", http.StatusServiceUnavailable)
				}))
				_ = server.Listener.Close()
				server.Listener = occupyPort(t, m.PeerURL)
				server.Start()
				t.Cleanup(server.Close)
			}
		},
	}}
}

// occupyPort occupies the port of a URL.
func occupyPort(t *testing.T, url string) net.Listener {
	t.Helper()
	return testcluster.Listen(t, url[strings.Index(url, "//")+2:])
}

func certificateFaults() []fault {
	secure := testcluster.Options{Secure: true}
	return []fault{{
		name: "wrong secret", opts: secure, check: "shown-certificates", wantTexts: []string{"m2", "--cluster-secret-file must be the same file"},
		inject: func(t *testing.T, c *testcluster.Cluster, cfg *daemon.Config) {
			c.Members[1].Launch()
			awaitPeerPort(t, c.Members[1])
			cfg.ClusterSecretFile = otherSecret(t)
		},
	}, {
		name: "secret that everybody reads", failsStart: true, opts: secure, check: "certificate-files", wantTexts: []string{"chmod 600"},
		inject: func(t *testing.T, _ *testcluster.Cluster, cfg *daemon.Config) {
			if err := os.Chmod(cfg.ClusterSecretFile, 0o644); err != nil { //nolint:gosec // the fault
				t.Fatal(err)
			}
		},
	}, {
		name: "http among https", failsStart: true, opts: secure, check: "schemes", wantTexts: []string{"plaintext", "m2"},
		inject: func(_ *testing.T, c *testcluster.Cluster, cfg *daemon.Config) {
			url := c.Members[1].PeerURL
			cfg.InitialCluster = strings.Replace(cfg.InitialCluster, url, strings.Replace(url, "https", "http", 1), 1)
		},
	}, {
		name: "plaintext, and the others speak TLS", opts: secure, check: "shown-certificates", wantTexts: []string{"m2", "uses TLS", "https"},
		inject: func(t *testing.T, c *testcluster.Cluster, cfg *daemon.Config) {
			c.Members[1].Launch()
			awaitPeerPort(t, c.Members[1])
			cfg.ClusterSecretFile = ""
			cfg.InitialCluster = strings.ReplaceAll(cfg.InitialCluster, "https", "http")
			for _, urls := range []*daemon.URLs{&cfg.ListenPeerURLs, &cfg.AdvertisePeerURLs, &cfg.ListenClientURLs, &cfg.AdvertiseClientURLs} {
				*urls = daemon.MustParseURLs(strings.ReplaceAll(urls.String(), "https", "http"))
			}
		},
	}, {
		name: "TLS, and the others speak plaintext", opts: secure, check: "shown-certificates", wantTexts: []string{"m2", "uses plaintext"},
		inject: func(t *testing.T, c *testcluster.Cluster, _ *daemon.Config) {
			server := httptest.NewUnstartedServer(http.NotFoundHandler())
			_ = server.Listener.Close()
			server.Listener = occupyPort(t, c.Members[1].PeerURL)
			server.Start()
			t.Cleanup(server.Close)
		},
	}, {
		name: "expired certificate", check: "certificate-files", wantTexts: []string{"--cert-file", "expired", "issue"},
		inject: func(t *testing.T, _ *testcluster.Cluster, cfg *daemon.Config) {
			clientCertificate(t, cfg, time.Now().Add(-48*time.Hour), "127.0.0.1")
		},
	}, {
		name: "certificate without the host's name", check: "certificate-files", wantTexts: []string{"--cert-file", "is not valid for 127.0.0.1"},
		inject: func(t *testing.T, _ *testcluster.Cluster, cfg *daemon.Config) {
			clientCertificate(t, cfg, time.Now(), "another.example.com")
		},
	}}
}

// otherSecret returns the secret file of a cluster that does not run.
func otherSecret(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "other.secret")
	secret, err := vault.NewSecret(time.Now())
	if err == nil {
		err = secret.Write(path)
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// awaitPeerPort waits until a member listens on its peer port.
func awaitPeerPort(t *testing.T, m *testcluster.Member) {
	t.Helper()
	testkit.UntilNoError(t, time.Minute, m.Name+" to listen", func() error {
		conn, err := testcluster.Dial(t, m.PeerURL[strings.Index(m.PeerURL, "//")+2:])
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// clientCertificate configures the client port with a certificate for host that is valid for one day.
func clientCertificate(t *testing.T, cfg *daemon.Config, from time.Time, host string) {
	t.Helper()
	dir := t.TempDir()
	ca, err := certificate.NewAuthority(certificate.AuthorityOptions{CN: "test CA", Now: from})
	if err != nil {
		t.Fatal(err)
	}
	cert := testcluster.IssueCert(t, ca, certificate.Request{Profile: certificate.ProfileServer, CN: "m1", Hosts: []string{host}, Now: from, Lifetime: 24 * time.Hour})
	key, err := certificate.EncodeKey(cert.PrivateKey.(crypto.Signer))
	if err != nil {
		t.Fatal(err)
	}

	cfg.ClientTLS.CertFile = filepath.Join(dir, "cert.pem")
	cfg.ClientTLS.KeyFile = filepath.Join(dir, "key.pem")
	for path, text := range map[string][]byte{cfg.ClientTLS.CertFile: certificate.EncodeCertificates(cert.Leaf), cfg.ClientTLS.KeyFile: key} {
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	for _, urls := range []*daemon.URLs{&cfg.ListenClientURLs, &cfg.AdvertiseClientURLs} {
		*urls = daemon.MustParseURLs(strings.ReplaceAll(urls.String(), "http:", "https:"))
	}
}
