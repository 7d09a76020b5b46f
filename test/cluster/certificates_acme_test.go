//go:build interop

package cluster_test

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// stepCA is a real step-ca that gives certificates for 20 seconds.
type stepCA struct {
	dir, addr string
	http, tls string // ports at which it looks for proofs
	proc      *process
}

// newStepCA lays one out below a root made by openssl. Its CA is one that conclave has
// requested and imported.
func newStepCA(t *testing.T, dir, addr string) *stepCA {
	t.Helper()
	s := &stepCA{dir: dir, addr: net.JoinHostPort(addr, freePort(t)), http: freePort(t), tls: freePort(t)}
	openssl := installed(t, "openssl")
	must(t, dir, openssl, "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", "root-key.pem", "-out", "root.pem", "-days", "30",
		"-subj", "/CN=Example Root", "-config", "/dev/null", "-addext", "basicConstraints=critical,CA:TRUE", "-addext", "keyUsage=critical,keyCertSign,cRLSign")
	must(t, dir, conclave, "cert", "ca", "init", "--dir", "ca", "--csr", "--cn", "conclave at Example")
	must(t, dir, openssl, "x509", "-req", "-in", "ca/ca.csr", "-CA", "root.pem", "-CAkey", "root-key.pem", "-CAcreateserial", "-days", "30", "-copy_extensions", "copy", "-out", "signed.pem")
	must(t, dir, conclave, "cert", "ca", "import", "--dir", "ca", "signed.pem", "root.pem")
	lifetimes := map[string]string{"minTLSCertDuration": "5s", "defaultTLSCertDuration": "20s", "maxTLSCertDuration": "24h"}
	config, err := json.Marshal(map[string]any{
		"root": "root.pem", "crt": "ca/ca.pem", "key": "ca/ca-key.pem", "address": s.addr, "dnsNames": []string{addr},
		"logger": map[string]string{"format": "text"}, "db": map[string]string{"type": "badgerv2", "dataSource": "db"},
		"authority": map[string]any{"backdate": "0s", "provisioners": []any{map[string]any{"type": "ACME", "name": "acme", "claims": lifetimes}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "ca.json"), config, 0o600); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *stepCA) launch(t *testing.T) {
	s.proc = launch(t, "step-ca", s.dir, realTool(t, "step-ca"), "--insecure", "--acme-http-port", s.http, "--acme-tls-port", s.tls, "ca.json")
}

// A member gets its certificate for clients from step-ca as soon as that is there, renews
// it, and serves with it while step-ca is away. Clients trust the root alone, and show
// certificates themselves.
func TestACME_stepCA(t *testing.T) {
	t.Parallel()
	if _, err := os.Stat(filepath.Join("..", "..", "bin", "interop", "step-ca")); err != nil {
		testkit.SkipForSuite(t, "acme", "needs step-ca, which takes minutes to build")
	}
	for challenge, port := range map[string]func(*stepCA) string{
		"http-01":     func(s *stepCA) string { return s.http },
		"tls-alpn-01": func(s *stepCA) string { return s.tls },
	} {
		t.Run(challenge, func(t *testing.T) {
			t.Parallel()
			g := newGroup(t, 1, true)
			m := g.Members[0]
			s := newStepCA(t, g.Dir, m.IP)
			ca := filepath.Join(g.Dir, "ca")
			must(t, g.Dir, conclave, "cert", "issue", "--ca-dir", ca, "--profile", "peer", "--cn", m.Name, "--hosts", m.IP+",127.0.0.1", "--out", filepath.Join(m.Home, "peer"))
			g.Admin = filepath.Join(g.Dir, "admin")
			must(t, g.Dir, conclave, "cert", "issue", "--ca-dir", ca, "--profile", "client", "--cn", "admin", "--out", g.Admin)
			start := func() {
				trusted := filepath.Join(ca, "ca.pem")
				launchWith(m, conclave, "--acme-directory", "https://"+s.addr+"/acme/acme/directory", "--acme-ca-file", filepath.Join(g.Dir, "root.pem"),
					"--acme-challenge", challenge, "--listen-acme", net.JoinHostPort(m.IP, port(s)), "--trusted-ca-file", trusted, "--client-cert-auth",
					"--peer-cert-file", filepath.Join(m.Home, "peer", m.Name+".pem"), "--peer-key-file", filepath.Join(m.Home, "peer", m.Name+"-key.pem"),
					"--peer-trusted-ca-file", trusted, "--peer-client-cert-auth")
			}

			start()
			const waiting = "waiting for a certificate"
			m.Proc.AwaitOutput(serveTimeout, waiting, "connection refused", "ready to serve client requests")
			s.launch(t)
			m.Proc.AwaitOutput(serveTimeout, "obtained a certificate for the client port")
			if n := strings.Count(m.Proc.Output(), waiting); n != 1 {
				t.Errorf("%d lines say what the member waits for", n)
			}
			checkTrusted(t, m)

			first := shown(t, m)
			renewed := func() error {
				if bytes.Equal(shown(t, m), first) {
					return errors.New("the certificate is the same")
				}
				return nil
			}
			testkit.UntilNoError(t, time.Minute, "a new certificate", renewed)
			checkTrusted(t, m)

			// The certificate that is there serves a member that starts without step-ca.
			s.proc.Kill()
			first = shown(t, m)
			m.Proc.Stop()
			start()
			m.Proc.AwaitOutput(serveTimeout, "ready to serve client requests")
			if !bytes.Equal(shown(t, m), first) {
				t.Error("the certificate from before is not shown")
			}
			s.launch(t)
			testkit.UntilNoError(t, 2*time.Minute, "a new certificate", renewed)
			checkTrusted(t, m)
		})
	}
}

// checkTrusted has others' programs connect that know only the root.
func checkTrusted(t *testing.T, m *member) {
	t.Helper()
	m.AwaitReady()
	if out, err := m.Ctl(realTool(t, "etcdctl"), "put", "k", "v"); err != nil || out != "OK\n" {
		t.Errorf("etcdctl: %q, %v", out, err)
	}
	admin := m.Cluster.Certificate()
	out := must(t, admin, installed(t, "curl"), "--silent", "--show-error", "--cacert", "ca.pem", "--cert", "admin.pem", "--key", "admin-key.pem", m.ClientURL()+"/health")
	if !strings.Contains(out, `"health":"true"`) {
		t.Errorf("curl: %s", out)
	}
}

// shown is the certificate that the member shows to clients, which may have expired.
func shown(t *testing.T, m *member) []byte {
	t.Helper()
	config := m.Cluster.ClientConfig().TLS
	config.InsecureSkipVerify = true
	conn, err := tls.Dial("tcp", net.JoinHostPort(m.IP, m.ClientPort), config)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	return conn.ConnectionState().PeerCertificates[0].Raw
}
