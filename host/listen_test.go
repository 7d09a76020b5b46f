package host

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/testkit"
)

const (
	remotePeer   = "http://192.0.2.1:2380"
	remoteClient = "http://192.0.2.1:2379"
)

// hostWithFlags returns a host with valid flags, each of which is followed by its value.
func hostWithFlags(t *testing.T, flags string) *Host {
	t.Helper()
	c := config.NewConfig()
	c.DataDir = t.TempDir()
	urls := map[string]*config.URLs{
		"--initial-advertise-peer-urls": &c.AdvertisePeerURLs, "--listen-peer-urls": &c.ListenPeerURLs,
		"--advertise-client-urls": &c.AdvertiseClientURLs, "--listen-client-urls": &c.ListenClientURLs,
	}
	for pair := range slices.Chunk(strings.Fields(flags), 2) {
		switch flag, value := pair[0], pair[1]; flag {
		case "as":
			c = config.AsEtcd(c)
		case "--discovery-dns":
			c.DiscoveryDNS = value
			c.ClusterSize = 3
		default:
			*urls[flag] = config.MustParseURLs(value)
		}
	}

	h, err := New(c, zerolog.Nop())
	testkit.Must(t, err)
	return h
}

// listenersOf starts a member that has the plan's URLs, for the first time or again. It returns where that listens.
func listenersOf(t *testing.T, flags, client string, restart bool) (string, error) {
	t.Helper()
	h := hostWithFlags(t, flags)
	id := datadir.Identity{PeerURLs: []string{remotePeer}, ClientURLs: strings.Split(client, ","), Started: true}

	var err error
	if restart {
		h.SetIdentity(id)
		h.Fresh = false
		err = h.Resume(t.Context())
	} else {
		err = h.Identify(t.Context(), id.Plan(), false, "", nil)
	}
	return fmt.Sprint(h.Config.ListenPeerURLs, " ", h.Config.ListenClientURLs), err
}

func TestResume_plaintextPorts(t *testing.T) {
	const (
		peerFlag = " --initial-advertise-peer-urls " + remotePeer
		dns      = " --discovery-dns peers.test"
		local    = "http://localhost:2380 http://localhost:2379"
	)
	for _, c := range []struct{ flags, client, want string }{
		{"as etcd", remoteClient, local},
		{"as etcd --advertise-client-urls http://proxy.test:80" + peerFlag, remoteClient, local},
		{"as etcd", "http://127.0.0.1:2379," + remoteClient, local},
		{"as etcd", "http://127.0.0.1:1", "http://localhost:2380 http://127.0.0.1:1"},
		{"as etcd", "https://kv.test:443", "http://localhost:2380 https://:443"},
		{"as etcd --listen-peer-urls http://0.0.0.0:1", remoteClient, "http://0.0.0.0:1 http://localhost:2379"},
		{"", "http://localhost:2379", "http://:2380 http://localhost:2379"},
		{"", "https://kv.test:443", "http://:2380 https://:443"},
		{dns + peerFlag + " --listen-client-urls http://0.0.0.0:1", remoteClient, "http://:2380 http://0.0.0.0:1"},
	} {
		if got, err := listenersOf(t, c.flags, c.client, true); err != nil || got != c.want {
			t.Errorf("%q with %s: listens on %s, %v; want %s", c.flags, c.client, got, err, c.want)
		}
	}
}

func TestIdentify_asEtcdListensOnLocalhost(t *testing.T) {
	got, err := listenersOf(t, "as etcd --initial-advertise-peer-urls "+remotePeer, remoteClient, false)
	if err != nil || got != "http://localhost:2380 http://localhost:2379" {
		t.Errorf("listens on %s, %v", got, err)
	}
}

func TestListenURLs_asEtcdWithPeers(t *testing.T) {
	plan := bootstrap.Plan{Self: 1, PeerURLs: []string{remotePeer}, ClientURLs: []string{remoteClient}, Members: []bootstrap.Member{{ID: 1}, {ID: 2}}}

	err := hostWithFlags(t, "as etcd").CheckPorts(t.Context(), plan)
	refusal, _ := problem.From(err)
	if refusal.Code != unnamedPort {
		t.Fatalf("got %v", err)
	}

	for i, want := range []string{"--listen-peer-urls http://localhost:2380", "--listen-peer-urls http://0.0.0.0:2380"} {
		if got := refusal.Remedies[i].Text; !strings.HasSuffix(got, want) {
			t.Errorf("got the advice %q, want %s", got, want)
		}
		testkit.Must(t, hostWithFlags(t, "as etcd "+want).CheckPorts(t.Context(), plan))
	}

	for _, url := range []string{"http://127.0.0.1:12380", "https://192.0.2.1:2380"} {
		plan.PeerURLs = []string{url}
		testkit.Must(t, hostWithFlags(t, "as etcd").CheckPorts(t.Context(), plan))
	}
}

func TestLogReachability_namesTheOrigin(t *testing.T) {
	for flags, want := range map[string]string{"": "derived the peer listen URLs", "as etcd": "only on localhost"} {
		var log testkit.Buffer
		h := hostWithFlags(t, flags+" --initial-advertise-peer-urls "+remotePeer)
		h.Log = zerolog.New(&log)

		plan := bootstrap.Plan{PeerURLs: []string{remotePeer}, ClientURLs: []string{"http://localhost:2379"}}
		testkit.Must(t, h.Identify(t.Context(), plan, false, "", nil))
		if !log.Has(want) {
			t.Errorf("%q: the log lacks %q: %s", flags, want, log.String())
		}
	}
}

func TestUnnamedPort_remediesWork(t *testing.T) {
	for flags, want := range map[string][2]string{
		"--initial-advertise-peer-urls " + remotePeer + " --advertise-client-urls " + remoteClient: {
			"http://:2380 http://localhost:2379", "http://:2380 http://0.0.0.0:2379",
		},
		"--initial-advertise-peer-urls " + remotePeer: {"http://:2380 http://localhost:2379", "http://:2380 http://0.0.0.0:2379"},
		"--discovery-dns peers.test":                  {"http://localhost:2380 http://localhost:2379", "http://0.0.0.0:2380 http://0.0.0.0:2379"},
		"as etcd --discovery-dns peers.test":          {"http://localhost:2380 http://localhost:2379", "http://0.0.0.0:2380 http://localhost:2379"},
		"--discovery-dns peers.test --listen-client-urls http://127.0.0.1:1": {
			"http://localhost:2380 http://127.0.0.1:1", "http://0.0.0.0:2380 http://127.0.0.1:1",
		},
	} {
		for _, restart := range []bool{false, true} {
			_, err := listenersOf(t, flags, remoteClient, restart)
			refusal, _ := problem.From(err)
			if refusal.Code != unnamedPort || len(refusal.Remedies) != len(want) {
				t.Fatalf("%q, restart %t: got %v", flags, restart, err)
			}

			for i, remedy := range refusal.Remedies {
				_, advised, _ := strings.Cut(remedy.Text, ", set ")
				if got, err := listenersOf(t, flags+" "+advised, remoteClient, restart); err != nil || got != want[i] {
					t.Errorf("%q and %q: listens on %s, %v; want %s", flags, advised, got, err, want[i])
				}
			}
		}
	}
}

func TestResume_clientPortNeedsOwnRecord(t *testing.T) {
	for _, c := range []struct {
		peer, client string
		opens        bool
	}{
		{namedPeer, namedClient, true}, // the record has another name of this host
		{remotePeer, remoteClient, true},
		{namedPeer, "http://m1.example.com:12379", false},
		{"http://192.0.2.99:2380", "http://stray.example.com:2379", false}, // the record is that of a proxy
	} {
		h, _ := publishedHost(t, "")
		h.SetIdentity(datadir.Identity{PeerURLs: []string{c.peer}, ClientURLs: []string{c.client}, Started: true})
		if err := h.Resume(t.Context()); (err == nil) != c.opens || problem.Is(err, unnamedPort) == c.opens {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestResume_publishedPortSurvivesDNSOutage(t *testing.T) {
	h, server := publishedHost(t, "")
	before := h.Recorded()
	testkit.Must(t, h.Resume(t.Context()))
	testkit.Must(t, h.RecordStarted(false))
	testkit.Must(t, server.Close())

	h.SetIdentity(h.Recorded())
	if err := h.Resume(t.Context()); err != nil {
		t.Errorf("after a start that has seen the record: %v", err)
	}

	h.SetIdentity(before)
	if err := h.Resume(t.Context()); !problem.Is(err, unnamedPort) || !strings.Contains(err.Error(), "cannot check for an SRV record") {
		t.Errorf("without such a start: %v", err)
	}
}

func TestTakeOver_refusesUnnamedPortBeforeConverting(t *testing.T) {
	h := hostWithFlags(t, "--advertise-client-urls "+remoteClient)
	for name, path := range map[string]string{
		"etcd.db.gz":  h.Dir.StatePath(),
		"etcd.wal.gz": filepath.Join(h.Dir.WAL, "0000000000000000-0000000000000000.wal"),
	} {
		testkit.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		testkit.Must(t, os.WriteFile(path, testkit.Gunzip(t, filepath.Join("datadir", "testdata", name)), 0o600))
	}

	err := h.TakeOver(t.Context(), TakeOverOptions{OnWaiting: func(string) {}})
	if !problem.Is(err, unnamedPort) || !h.Dir.AwaitsTakeOver() {
		t.Errorf("got %v; etcd's files are in place: %t", err, h.Dir.AwaitsTakeOver())
	}
}
