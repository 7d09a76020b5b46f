//go:build interop

package cluster_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// singleMember is a single-member cluster, which is enough to show that a command works.
type singleMember struct {
	*member
	dns   string
	other *member // never started: its addresses are free
}

func newSingleMember(t *testing.T) *singleMember {
	t.Helper()
	g := newGroup(t, 2, true)
	s := &singleMember{member: g.Members[0], other: g.Members[1]}
	s.Name = "one"

	z := &zone{}
	z.addA("one", s.IP)
	z.addA("alias", s.IP)
	z.addA("elsewhere", s.other.IP)
	z.addSRV("_etcd-server-ssl-one._tcp", "one", s.PeerPort)
	z.addSRV("_etcd-server-ssl-others._tcp", "elsewhere", s.other.PeerPort)
	z.addSRV("_etcd-server-ssl-twice._tcp", "one", s.PeerPort)
	z.addSRV("_etcd-server-ssl-twice._tcp", "alias", s.PeerPort)
	z.addSRV("_etcd-server-ssl-double._tcp", "one", s.PeerPort)
	fmt.Fprintf(&z.text, "_etcd-server-ssl-double._tcp IN SRV 1 0 %s one\n", s.PeerPort)
	z.addSRV("_etcd-server-ssl-gone._tcp", "one", s.PeerPort)
	z.addSRV("_etcd-server-ssl-gone._tcp", "nowhere", s.PeerPort)
	z.addSRV("_etcd-server-plain._tcp", "one", s.PeerPort)

	s.dns = serveZoneOnLoopback(t, z).addr
	return s
}

// setting is a flag with its value.
type setting struct{ name, value string }

// commandLine is a command line under construction.
type commandLine []setting

// set replaces or adds flags; an empty value removes the flag.
func (l commandLine) set(pairs ...string) commandLine {
	out := slices.Clone(l)
	for i := 0; i < len(pairs); i += 2 {
		name, value := pairs[i], pairs[i+1]
		at := slices.IndexFunc(out, func(f setting) bool { return f.name == name })
		switch {
		case at < 0:
			out = append(out, setting{name, value})
		case value == "":
			out = slices.Delete(out, at, at+1)
		default:
			out[at].value = value
		}
	}
	return out
}

func (l commandLine) argv() []string {
	argv := []string{conclave}
	for _, f := range l {
		argv = append(argv, "--"+f.name+"="+f.value)
	}
	return argv
}

// static returns a correct command with the list of peers.
func (s *singleMember) static() commandLine {
	peer := "https://" + s.IP + ":" + s.PeerPort
	client := "https://" + s.IP + ":" + s.ClientPort
	return commandLine{
		{"name", "one"}, {"data-dir", s.DataDir}, {"cluster-secret-file", s.Cluster.Secret},
		{"listen-peer-urls", peer}, {"initial-advertise-peer-urls", peer},
		{"listen-client-urls", client}, {"advertise-client-urls", client},
		{"initial-cluster", "one=" + peer},
	}
}

// plain is static without TLS.
func (s *singleMember) plain() commandLine {
	l := s.static().set("cluster-secret-file", "")
	for i := range l {
		l[i].value = strings.ReplaceAll(l[i].value, "https://", "http://")
	}
	return l
}

// byDNS switches a command line to DNS discovery, with the given service name suffix.
func (s *singleMember) byDNS(l commandLine, suffix string) commandLine {
	return l.set("initial-cluster", "", "discovery-srv", "example.com", "discovery-srv-name", suffix,
		"discovery-srv-server", s.dns, "discovery-timeout", "2s")
}

// badInput is a command that is refused, and its corrected form. The latter is nil if a similar case covers it.
type badInput struct {
	name      string
	bad, good commandLine
	want      []string // expected in the error line
}

func TestBadInput_oneLineAndAnotherTry(t *testing.T) {
	t.Parallel()
	s := newSingleMember(t)
	for _, c := range slices.Concat(s.badRecords(), s.badSecrets(t), s.badFlags()) {
		t.Run(c.name, func(t *testing.T) {
			awaitRefusal(t, launch(t, "one", s.Home, c.bad.argv()...), c.want...)
			wantEmptyDir(t, s.DataDir)
			if c.good != nil {
				s.wantStarts(t, c.good)
			}

			if err := os.RemoveAll(s.DataDir); err != nil {
				t.Fatal(err)
			}
			deleteHostRecords(t, s.Cluster.Secret)

			entries, err := os.ReadDir(s.Home)
			if err != nil || len(entries) != 1 {
				t.Errorf("left in the working directory: %v %v", entries, err)
			}
		})
	}
}

// deleteHostRecords lets the hosts that share a secret file form a new cluster.
func deleteHostRecords(t *testing.T, secret string) {
	t.Helper()
	if err := os.RemoveAll(filepath.Join(filepath.Dir(secret), "membership")); err != nil {
		t.Fatal(err)
	}
}

// wantStarts runs the corrected command.
func (s *singleMember) wantStarts(t *testing.T, l commandLine) {
	t.Helper()
	p := launch(t, "one", s.Home, l.argv()...)
	p.AwaitOutput(serveTimeout, "ready to serve client requests")
	p.Stop()
}

func (s *singleMember) badRecords() []badInput {
	static := s.static()
	plain := s.plain()
	good := s.byDNS(static, "one")
	named := good.set("initial-advertise-peer-urls", "https://one.example.com:"+s.PeerPort)

	return []badInput{
		{"noRecord", s.byDNS(static, "none"), good,
			[]string{"_etcd-server-ssl-none._tcp.example.com", "--discovery-timeout 2s", "publish one for each member", "--discovery-srv"}},
		{"selfMissing", s.byDNS(static, "others"), good,
			[]string{"--initial-advertise-peer-urls https://" + s.IP + ":" + s.PeerPort, "elsewhere.example.com:" + s.other.PeerPort, "publish a record for it, or correct the flag"}},
		{"selfMissingWithoutURLs", s.byDNS(static, "others").set("name", "", "listen-peer-urls", "", "initial-advertise-peer-urls", "", "listen-client-urls", "", "advertise-client-urls", ""), good,
			[]string{"no record of _etcd-server-ssl-others._tcp.example.com resolves to an address of this host", "loopback is ignored", "set --initial-advertise-peer-urls"}},
		{"selfTwice", s.byDNS(static, "twice"), good,
			[]string{"--initial-advertise-peer-urls https://" + s.IP + ":" + s.PeerPort + " matches 2 records", "one.example.com:" + s.PeerPort, "alias.example.com:" + s.PeerPort, "specify the host and port as they appear"}},
		{"recordTwice", s.byDNS(named, "double"), named,
			[]string{"_etcd-server-ssl-double._tcp.example.com has two records for one.example.com:" + s.PeerPort, "remove one of them"}},
		{"plaintextRecordsWithSecret", s.byDNS(static, "plain"), s.byDNS(plain, "plain"),
			[]string{"--discovery-srv example.com", "only plaintext records (_etcd-server-plain._tcp.example.com)", "publish _etcd-server-ssl-plain._tcp.example.com", "--cluster-secret-file"}},
		{"tlsRecordsWithoutSecret", s.byDNS(plain, "one"), good,
			[]string{"--discovery-srv example.com", "only TLS records (_etcd-server-ssl-one._tcp.example.com)", "set --cluster-secret-file"}},
		{"unresolvable", s.byDNS(static, "gone"), good,
			[]string{"nowhere.example.com, listed in _etcd-server-ssl-gone._tcp.example.com, does not resolve", "--discovery-timeout 2s", "publish its address or remove the record"}},
		{"noServer", good.set("discovery-srv-server", net.JoinHostPort(s.other.IP, s.other.PeerPort)), good,
			[]string{"--discovery-srv example.com", s.other.IP + ":" + s.other.PeerPort, "connection refused"}},
		{"twoSources", good.set("initial-cluster", "one=https://"+s.IP+":"+s.PeerPort), good,
			[]string{"--initial-cluster", "--discovery-srv", "one=https://" + s.IP + ":" + s.PeerPort, "example.com", "Choose one"}},
		{"domainMalformed", good.set("discovery-srv", "https://example.com"), good,
			[]string{`--discovery-srv "https://example.com" is not a domain name`, "specify only the domain"}},
		{"serverMalformed", good.set("discovery-srv-server", "ns.example.com"), good,
			[]string{`--discovery-srv-server "ns.example.com" is not host:port`, "specify the DNS server's address and port"}},
	}
}

func (s *singleMember) badSecrets(t *testing.T) []badInput {
	t.Helper()
	static := s.static()
	plain := s.plain()
	text, err := os.ReadFile(s.Cluster.Secret)
	if err != nil {
		t.Fatal(err)
	}

	worldReadable := writeFile(t, filepath.Join(s.Cluster.Dir, "open.secret"), string(text))
	if err := os.Chmod(worldReadable, 0o644); err != nil {
		t.Fatal(err)
	}
	truncated := writeFile(t, filepath.Join(s.Cluster.Dir, "cut.secret"), string(text[:len(text)/2]))
	missing := filepath.Join(s.Cluster.Dir, "no.secret")
	list := "one=http://" + s.IP + ":" + s.PeerPort

	return []badInput{
		{"worldReadable", static.set("cluster-secret-file", worldReadable), static, []string{"--cluster-secret-file " + worldReadable, "mode 0644", "chmod 600 " + worldReadable}},
		{"noSecretFile", static.set("cluster-secret-file", missing), static, []string{"--cluster-secret-file " + missing, "no such file", "conclave cluster-secret new"}},
		{"cutSecretFile", static.set("cluster-secret-file", truncated), static, []string{"--cluster-secret-file " + truncated, "copy the file again"}},
		{"plaintextListWithSecret", static.set("initial-cluster", list), static, []string{"http://" + s.IP + ":" + s.PeerPort, "https"}},
		{"plaintextURLsWithSecret", plain.set("cluster-secret-file", s.Cluster.Secret), plain,
			[]string{"--listen-peer-urls http://" + s.IP + ":" + s.PeerPort, "--cluster-secret-file " + s.Cluster.Secret, "use https, or remove the secret flag"}},
		{"tlsURLsWithoutSecret", static.set("cluster-secret-file", ""), static,
			[]string{"--listen-peer-urls", "https://" + s.IP + ":" + s.PeerPort, "--peer-cert-file", "--cluster-secret-file"}},
		{"tlsListWithoutSecret", plain.set("initial-cluster", "one=https://"+s.IP+":"+s.PeerPort), plain,
			[]string{"--initial-cluster has one=https://" + s.IP + ":" + s.PeerPort, "the two flags must match"}},
		{"tlsPeerWithoutSecret", plain.set("initial-cluster", list+",two=https://"+s.other.IP+":"+s.other.PeerPort), plain,
			[]string{"https://" + s.other.IP + ":" + s.other.PeerPort + " of two is https", "--cluster-secret-file"}},
		{"plaintextPeerWithSecret", static.set("initial-cluster", "one=https://"+s.IP+":"+s.PeerPort+",two=http://"+s.other.IP+":"+s.other.PeerPort), static,
			[]string{"http://" + s.other.IP + ":" + s.other.PeerPort + " of two is plaintext", "--cluster-secret-file"}},
	}
}

func (s *singleMember) badFlags() []badInput {
	good := s.static()
	peer := "https://" + s.IP + ":" + s.PeerPort
	var all []badInput
	for _, name := range []string{"o ne", "o=ne", "o,ne", strings.Repeat("n", 300)} {
		all = append(all, badInput{"name " + name[:4], good.set("name", name), nil, []string{"--name"}})
	}

	for _, c := range []struct{ flag, value, want string }{
		{"listen-peer-urls", s.IP + ":" + s.PeerPort, "scheme://host:port"},
		{"listen-peer-urls", "https://" + s.IP, "add the port"},
		{"listen-peer-urls", "ftp://" + s.IP + ":" + s.PeerPort, "URL scheme must be http, https, unix, or unixs"},
		{"listen-peer-urls", "https://one.example.com:" + s.PeerPort, "use an address of this host"},
		{"listen-peer-urls", "https://192.0.2.1:" + s.PeerPort, "not an address of this host; use a local address"},
		{"listen-client-urls", "https://" + s.IP + ":99999", "99999"},
		{"listen-client-urls", peer + "/v3", "must not contain a path"},
		{"listen-client-urls", peer, "--listen-peer-urls and --listen-client-urls both listen on " + s.IP + ":" + s.PeerPort + ": use a separate port for each"},
		{"initial-advertise-peer-urls", "https://:" + s.PeerPort, "specify the name or address at which this member is reachable"},
		{"advertise-client-urls", "localhost", "scheme://host:port"},
		{"initial-cluster", "one", `"one" is not name=url`},
		{"initial-cluster", "other=" + peer, `couldn't find local name "one" in the initial cluster configuration: --initial-cluster lists other; set --name to one of these`},
		{"initial-cluster", "one=https://" + s.other.IP + ":" + s.other.PeerPort, s.other.IP},
		{"initial-cluster", "one=" + peer + ",two=" + peer, "duplicate url " + peer + " among the initial members (\"one\" and \"two\"); list it once"},
		{"initial-cluster-state", "old", `use "new"`},
		{"initial-cluster-state", "existing", "add the other members of the cluster"},
		{"election-timeout", "200", "--heartbeat-interval"},
		{"data-dir", s.Cluster.Secret, "is not a directory"},
	} {
		all = append(all, badInput{c.flag + " " + c.value, good.set(c.flag, c.value), nil, []string{c.flag, c.want}})
	}

	// All cases share one corrected command, so it is run only once.
	all[len(all)-1].good = good
	return all
}
