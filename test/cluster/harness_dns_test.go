//go:build interop

package cluster_test

import (
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// zone holds the records of example.com, without the zone file's header; see zone.addSRV and zone.addA.
type zone struct{ text strings.Builder }

// addSRV adds a record of a service, such as _etcd-server-ssl._tcp. Targets are
// relative to example.com.
func (z *zone) addSRV(service, target, port string) {
	fmt.Fprintf(&z.text, "%s IN SRV 0 0 %s %s\n", service, port, target)
}

// addA adds an address.
func (z *zone) addA(host, addr string) { fmt.Fprintf(&z.text, "%s IN A %s\n", host, addr) }

// file returns the text of the zone file. The serial number distinguishes reloads.
func (z *zone) file(serial int) string {
	return fmt.Sprintf("$ORIGIN example.com.\n$TTL 1\n@ IN SOA ns hostmaster %d 60 10 3600 1\n@ IN NS ns\nns IN A 127.0.0.1\n%s",
		serial, z.text.String())
}

// nameServer is a real DNS server for example.com.
type nameServer struct {
	addr string // host:port
	dir  string
	proc *process
}

// startBind9 serves a zone on an address and port of its own. prefix is an optional command prefix, such as
// "ip netns exec NAME".
func startBind9(t *testing.T, z *zone, addr, port string, prefix ...string) *nameServer {
	t.Helper()
	s := &nameServer{addr: net.JoinHostPort(addr, port), dir: t.TempDir()}
	writeFile(t, filepath.Join(s.dir, "example.com.zone"), z.file(1))
	conf := writeFile(t, filepath.Join(s.dir, "named.conf"), fmt.Sprintf(`
options {
	directory %q; pid-file none; session-keyfile none;
	listen-on port %s { %s; }; listen-on-v6 { none; };
	recursion no; dnssec-validation no; allow-query { any; };
};
controls { };
zone "example.com" { type primary; file "example.com.zone"; };
`, s.dir, port, addr))
	s.proc = launch(t, "named", s.dir, append(prefix, requireProgram(t, "named"), "-g", "-n", "1", "-c", conf)...)
	s.proc.AwaitOutput(30*time.Second, "all zones loaded", "running")
	return s
}

// startKnot is like bind9, but runs Knot DNS.
func startKnot(t *testing.T, z *zone, addr, port string) *nameServer {
	t.Helper()
	s := &nameServer{addr: net.JoinHostPort(addr, port), dir: t.TempDir()}
	writeFile(t, filepath.Join(s.dir, "example.com.zone"), z.file(1))
	conf := writeFile(t, filepath.Join(s.dir, "knot.conf"), fmt.Sprintf(`
server:
    rundir: %[1]q
    listen: %[2]s@%[3]s
    udp-workers: 1
    tcp-workers: 1
    background-workers: 1
log:
  - target: stdout
    any: info
database:
    storage: %[4]q
template:
  - id: default
    storage: %[1]q
    journal-content: none
    zonefile-load: whole
    zonefile-sync: -1
zone:
  - domain: example.com
    file: example.com.zone
`, s.dir, addr, port, filepath.Join(s.dir, "db")))

	s.proc = launch(t, "knotd", s.dir, requireProgram(t, "knotd"), "-c", conf)
	s.proc.AwaitOutput(30*time.Second, "[example.com.] loaded", "server started")
	return s
}

// serveZoneOnLoopback serves a zone on 127.0.0.1: bind9 listens only on addresses that
// an interface has.
func serveZoneOnLoopback(t *testing.T, z *zone) *nameServer {
	t.Helper()
	return startBind9(t, z, "127.0.0.1", freePort(t))
}

// publish replaces the zone of a running bind9.
func (s *nameServer) publish(t *testing.T, z *zone, serial int) {
	t.Helper()
	writeFile(t, filepath.Join(s.dir, "example.com.zone"), z.file(serial))
	_ = s.proc.Signal(syscall.SIGHUP)
	s.proc.AwaitOutput(30*time.Second, fmt.Sprintf("loaded serial %d", serial))
}
