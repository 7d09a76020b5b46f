//go:build interop

package cluster_test

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

// fingerprint describes every file below dir and its content.
func fingerprint(t *testing.T, dir string) string {
	t.Helper()
	var out strings.Builder
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		fmt.Fprintf(&out, "%s %x\n", path, sha256.Sum256(content))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// wantUnchanged checks that do does not modify dir.
func wantUnchanged(t *testing.T, dir string, do func()) {
	t.Helper()
	before := fingerprint(t, dir)
	do()
	if after := fingerprint(t, dir); after != before {
		t.Errorf("a refused start changed %s:\n%s\nwas:\n%s", dir, after, before)
	}
}

// Clock skew is tested in package pki, with fake clocks.

func TestBadInput_portTaken(t *testing.T) {
	t.Parallel()
	s := newSingleMember(t)
	good := s.static()
	for _, c := range []struct{ name, port, flag string }{
		{"client", s.ClientPort, "--listen-client-urls"}, {"peer", s.PeerPort, "--listen-peer-urls"},
	} {
		t.Run(c.name, func(t *testing.T) {
			listener, err := net.Listen("tcp", net.JoinHostPort(s.IP, c.port))
			if err != nil {
				t.Fatal(err)
			}
			awaitRefusal(t, launch(t, "one", s.Home, good.argv()...), c.flag, s.IP+":"+c.port, "already in use", "stop", "another")
			wantEmptyDir(t, s.DataDir)
			listener.Close()
		})
	}
	s.wantStarts(t, good)
}

func TestBadInput_dataDirInUse(t *testing.T) {
	t.Parallel()
	s := newSingleMember(t)
	first := launch(t, "one", s.Home, s.static().argv()...)
	first.AwaitOutput(serveTimeout, "ready to serve client requests")

	client := "https://" + s.other.IP + ":" + s.other.ClientPort
	peer := "https://" + s.other.IP + ":" + s.other.PeerPort
	second := s.static().set("name", "two", "listen-peer-urls", peer, "initial-advertise-peer-urls", peer,
		"listen-client-urls", client, "advertise-client-urls", client, "initial-cluster", "two="+peer)
	awaitRefusal(t, launch(t, "two", s.Home, second.argv()...), fmt.Sprintf("--data-dir %q", s.DataDir), "in use", "stop that process or use another directory")
	s.wantStarts(t, second.set("data-dir", filepath.Join(s.Home, "another")))
	first.Stop()
	s.wantStarts(t, s.static())
}

func TestBadInput_dataDirOfNewerVersion(t *testing.T) {
	t.Parallel()
	s := newSingleMember(t)
	s.wantStarts(t, s.static())

	path := filepath.Join(s.DataDir, "member", "identity.json")
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	newer := strings.NewReplacer(`"format": 1`, `"format": 99`, `"format": 2`, `"format": 99`).Replace(string(text))
	if newer == string(text) {
		t.Fatalf("no format in %s", text)
	}
	if err := durable.WriteChecked(path, []byte(newer), 0o600); err != nil {
		t.Fatal(err)
	}

	wantUnchanged(t, s.DataDir, func() {
		awaitRefusal(t, launch(t, "one", s.Home, s.static().argv()...), fmt.Sprintf("--data-dir %q", s.DataDir), "newer version", "format 99", "start it with that version")
	})

	if err := durable.WriteChecked(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	s.wantStarts(t, s.static())
}

// A data directory is refused at the addresses of another cluster, and still works in its own.
func TestBadInput_dataDirOfAnotherCluster(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name           string
		secure, secret bool // secret: the clusters have different ones
		want           []string
	}{
		{"plaintext", false, false, []string{"--data-dir", "belongs to cluster", "specify this member's own directory"}},
		{"sameSecret", true, false, []string{"another cluster with the same secret"}},
		{"otherSecret", true, true, []string{"--cluster-secret-file"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			g := newGroup(t, 3, c.secure)
			moved := g.Members[2]
			foreignDir := moved.DataDir + "-of-a"
			form := func(token string) {
				for _, m := range g.Members {
					m.Launch("--initial-cluster-token", token)
				}
				g.AwaitReady()
			}

			form("a")
			stopAll(g)
			if err := os.Rename(moved.DataDir, foreignDir); err != nil {
				t.Fatal(err)
			}
			for _, m := range g.Members[:2] {
				os.RemoveAll(m.DataDir)
			}
			if c.secure {
				deleteHostRecords(t, g.Secret)
			}

			if c.secret {
				g.Secret = newSecret(t, t.TempDir())
			}
			g.Dir = t.TempDir()
			g.Admin = ""
			form("b")

			moved.Proc.Stop()
			ownDir := moved.DataDir
			moved.DataDir = foreignDir
			awaitRefusal(t, moved.Launch("--initial-cluster-token", "a"), c.want...)

			moved.DataDir = ownDir
			moved.Launch("--initial-cluster-token", "b")
			moved.AwaitReady()
		})
	}
}

// Two members agree on a secret. The third has another one, and its error says
// so, with both trust domains.
func TestBadInput_anotherSecret(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3, true)
	first := g.Secret
	stranger := g.Members[2]
	for _, m := range g.Members[:2] {
		m.Launch()
	}
	for _, m := range g.Members[:2] {
		m.AwaitReady()
	}

	g.Secret = newSecret(t, t.TempDir())
	awaitRefusal(t, stranger.Launch(), "trust domain", trustDomainOf(t, first), trustDomainOf(t, g.Secret), "--cluster-secret-file must be the same file on every member")
	wantEmptyDir(t, stranger.DataDir)

	g.Secret = first
	stranger.Launch()
	stranger.AwaitReady()
	wantSameMemberList(g)
}

// The remedy in the error for a damaged copy of the CAs is enough. The member recreates the copy and its
// certificates from its state, before the others would accept it.
func TestBadInput_damagedMirror(t *testing.T) {
	t.Parallel()
	g := start(t, 3, true)
	m := g.Members[2]
	m.Proc.Stop()

	mirror := filepath.Join(m.DataDir, "pki", "mirror.pb")
	if err := durable.WriteChecked(mirror, []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	wantUnchanged(t, m.DataDir, func() {
		awaitRefusal(t, m.Launch(), mirror+" is damaged: remove the file, and start the member with --cluster-secret-file")
	})

	if err := os.Remove(mirror); err != nil {
		t.Fatal(err)
	}
	m.Launch()
	m.AwaitReady()
	wantSameMemberList(g)
}

// A member refuses a cluster secret if its cluster uses plaintext, and refuses other
// certificates if its cluster uses conclave's own CA.
func TestBadInput_otherProtectionThanBefore(t *testing.T) {
	t.Parallel()
	for _, secure := range []bool{false, true} {
		t.Run(fmt.Sprintf("secure=%t", secure), func(t *testing.T) {
			g := start(t, 1, secure)
			m := g.Members[0]
			m.Proc.Stop()

			restart := func(more ...string) *process {
				return launch(t, m.Name, m.Home, append([]string{conclave, "--name", m.Name, "--data-dir", m.DataDir}, more...)...)
			}
			wantUnchanged(t, m.DataDir, func() {
				if !secure {
					secret := newSecret(t, g.Dir)
					awaitRefusal(t, restart("--cluster-secret-file", secret), "--cluster-secret-file "+secret, m.DataDir, "--adopt-ca", "--cluster-secret-file=")
					return
				}

				mustRun(t, g.Dir, conclave, "cert", "ca", "init", "--dir", "ca")
				mustRun(t, g.Dir, conclave, "cert", "issue", "--ca-dir", "ca", "--profile", "server", "--cn", "own", "--hosts", m.IP, "--out", ".")
				cert := filepath.Join(g.Dir, "own.pem")
				key := filepath.Join(g.Dir, "own-key.pem")
				awaitRefusal(t, restart("--cert-file", cert, "--key-file", key), "certificate flags", m.DataDir, "remove the flags")
			})

			m.Launch()
			m.AwaitReady()
		})
	}
}

// trustDomainOf returns the trust domain of a secret file.
func trustDomainOf(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	_, after, ok := strings.Cut(string(text), "Trust-Domain: ")
	if !ok {
		t.Fatalf("no trust domain in %s", path)
	}
	return after[:16] // a trust domain has 16 characters
}

// A member logs an unresolvable name and waits. Once the name is published, it continues without a restart.
func TestDiscovery_waitsForAName(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(g *group, z *zone){
		"name": func(g *group, z *zone) {
			for _, m := range g.Members {
				z.addSRV("_etcd-server-ssl._tcp", m.Name, m.PeerPort)
			}
			z.addA(g.Members[0].Name, g.Members[0].IP)
		},
		"record": func(g *group, z *zone) {
			for _, m := range g.Members[1:] {
				z.addSRV("_etcd-server-ssl._tcp", m.Name, m.PeerPort)
				z.addA(m.Name, m.IP)
			}
		},
		"zone": func(*group, *zone) {},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGroup(t, 2, true)
			early := &zone{}
			change(g, early)
			server := serveZoneOnLoopback(t, early)
			findByDNS(g, server)

			first := g.Members[0].Launch()
			missing := map[string]string{"name": "m2.example.com, listed in", "record": "--initial-advertise-peer-urls", "zone": "no SRV record"}
			first.AwaitOutput(serveTimeout, "waiting for peer discovery", missing[name])

			server.publish(t, zoneOf(g), 2)
			first.AwaitOutput(serveTimeout, "found the initial members")
			g.Members[1].Launch()
			g.AwaitReady()
		})
	}
}

// A member that is stopped while it waits for the others leaves nothing behind. One that is
// killed then can be started again.
func TestDiscovery_stoppedWhileWaiting(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3, true)
	first := g.Members[0]
	first.Launch().AwaitOutput(serveTimeout, "found the initial members")
	first.Proc.Stop()
	wantEmptyDir(t, first.DataDir)
	first.Launch().AwaitOutput(serveTimeout, "found the initial members")
	first.Proc.Kill()
	g.Launch()
	g.AwaitReady()
}

// The others find a member that moves to another address once DNS has the new one,
// since they know it by name and port.
func TestDiscovery_movedMember(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3, true)
	server := serveZoneOnLoopback(t, zoneOf(g))
	findByDNS(g, server)
	g.Launch()
	g.AwaitReady()

	for round, m := range g.Members {
		m.Proc.Stop()
		m.IP = loopback()
		server.publish(t, zoneOf(g), round+2)
		m.Launch()
		m.AwaitReady()
	}

	// No member has the address at which the cluster was formed.
	g.AwaitReady()
	wantSameMemberList(g)
	for _, m := range g.Members {
		out, err := m.Ctl(conclave, "put", "k", m.Name)
		if err != nil || out != "OK\n" {
			t.Errorf("put through %s: %q, %v", m.Name, out, err)
		}
	}
}
