package dnssrv

import (
	"context"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miekg/dns"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/internal/testkit"
)

const tlsService, plainService = "_etcd-server-ssl._tcp", "_etcd-server._tcp"

// serve starts our own server for example.com on loopback.
func serve(t *testing.T, records ...Record) *Server {
	t.Helper()
	server, err := NewServer("example.com", records, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	if err := server.Start("127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := server.Close(); err != nil {
			t.Error(err)
		}
	})
	return server
}

// resolverFor returns a resolver that queries only one server and has no hosts file.
func resolverFor(t *testing.T, server string) *Resolver {
	t.Helper()
	none := filepath.Join(t.TempDir(), "none")
	r, err := NewResolver(ResolverOptions{Server: server, ConfFile: none, HostsFile: none})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// newSystemResolver returns a system resolver with the given hosts file and resolv.conf. The servers are
// passed separately, because they do not listen on port 53.
func newSystemResolver(t *testing.T, hosts, conf string, servers ...string) *Resolver {
	t.Helper()
	dir := t.TempDir()
	write(t, filepath.Join(dir, "hosts"), hosts)
	write(t, filepath.Join(dir, "resolv.conf"), conf)
	r, err := NewResolver(ResolverOptions{ConfFile: filepath.Join(dir, "resolv.conf"), HostsFile: filepath.Join(dir, "hosts")})
	if err != nil {
		t.Fatal(err)
	}
	r.conf.parse = func(file io.Reader) (*resolvConf, error) {
		c, err := parseConf(file)
		if err == nil {
			c.servers = servers
		}
		return c, err
	}
	return r
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// fakeServer is a DNS server with a custom handler. It counts the queries.
type fakeServer struct {
	addr    string
	queries atomic.Int64 // over UDP and TCP together
	tcp     atomic.Int64
}

// startFake starts a fake on UDP and TCP.
func startFake(t *testing.T, handler func(w dns.ResponseWriter, query *dns.Msg)) *fakeServer {
	t.Helper()
	listener, udp, err := bind(netip.MustParseAddrPort("127.0.0.1:0"))
	if err != nil {
		t.Fatal(err)
	}

	f := &fakeServer{addr: listener.Addr().String()}
	count := dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		f.queries.Add(1)
		if _, ok := w.RemoteAddr().(*net.TCPAddr); ok {
			f.tcp.Add(1)
		}
		handler(w, query)
	})

	for _, server := range []*dns.Server{{Listener: listener, Handler: count}, {PacketConn: udp, Handler: count}} {
		started := make(chan struct{})
		ended := make(chan struct{})
		server.NotifyStartedFunc = func() { close(started) }
		go func() {
			defer close(ended)
			_ = server.ActivateAndServe()
		}()
		<-started
		t.Cleanup(func() {
			_ = server.Shutdown()
			<-ended
		})
	}
	return f
}

// respondWith returns a handler that answers every query with the given records, in zone file syntax.
func respondWith(t *testing.T, rcode int, lines ...string) func(dns.ResponseWriter, *dns.Msg) {
	t.Helper()
	records := parseRecords(t, lines...)
	return func(w dns.ResponseWriter, query *dns.Msg) {
		reply := new(dns.Msg).SetRcode(query, rcode)
		reply.Answer = records
		reply.RecursionAvailable = true
		_ = w.WriteMsg(reply)
	}
}

func parseRecords(t *testing.T, lines ...string) []dns.RR {
	t.Helper()
	var records []dns.RR
	for _, line := range lines {
		rr, err := dns.NewRR(line)
		if err != nil {
			t.Fatal(err)
		}
		records = append(records, rr)
	}
	return records
}

// silent never responds.
func silent(dns.ResponseWriter, *dns.Msg) {}

// deadServer is an address where nobody listens.
func deadServer(t *testing.T) string {
	t.Helper()
	return testkit.Addr(t)
}

func addrs(texts ...string) []netip.Addr {
	var list []netip.Addr
	for _, text := range texts {
		list = append(list, netip.MustParseAddr(text))
	}
	return list
}

func wantErrorContains(t *testing.T, err error, parts ...string) {
	t.Helper()
	if err == nil {
		t.Fatal("no error")
	}
	if strings.Contains(err.Error(), "\n") {
		t.Errorf("error has several lines: %q", err)
	}
	for _, part := range parts {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("error %q lacks %q", err, part)
		}
	}
}

// withLookupHook returns a source that calls a function before each lookup of src.
func withLookupHook(before func(), src bootstrap.Source) bootstrap.Source {
	return &hookedSource{before: before, Source: src}
}

type hookedSource struct {
	bootstrap.Source
	before func()
}

func (w *hookedSource) Lookup(ctx context.Context, self bootstrap.Self) (bootstrap.Answer, error) {
	w.before()
	return w.Source.Lookup(ctx, self)
}
