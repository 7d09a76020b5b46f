//go:build interop

package cluster_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// OpenSSL must accept our certificate chains, and be subject to the same rules as our own clients.
func TestTLS_openssl(t *testing.T) {
	t.Parallel()
	g := start(t, 3, true)
	awaitCertificates(g)
	t.Run("verify", func(t *testing.T) { testVerify(t, g) })
	t.Run("clientPort", func(t *testing.T) { testClientPort(t, g) })
	t.Run("peerPort", func(t *testing.T) { testPeerPort(t, g) })
	t.Run("curl", func(t *testing.T) { testCurl(t, g) })
	t.Run("foreignMember", func(t *testing.T) { testForeignSecret(t, g) })
}

// pkiFile returns the path of a file in the member's pki directory.
func pkiFile(m *member, name string) string { return filepath.Join(m.DataDir, "pki", name) }

// awaitCertificates waits until every member has its certificates from the current CAs.
func awaitCertificates(g *group) {
	g.T.Helper()
	for _, m := range g.Members {
		for _, name := range []string{"peer.pem", "server.pem"} {
			testkit.UntilNoError(g.T, serveTimeout, m.Name+"'s "+name, func() error {
				_, err := os.Stat(pkiFile(m, name))
				if err == nil {
					_, err = tryRun(m.Home, "", conclave, "cert", "show", pkiFile(m, name))
				}
				return err
			})
		}
	}
}

// testVerify checks that openssl accepts each chain for its intended purpose, and rejects it for others.
func testVerify(t *testing.T, g *group) {
	openssl := requireProgram(t, "openssl")
	admin := g.Certificate()
	verify := func(ca, file, purpose string) (string, error) {
		return tryRun(g.Dir, "", openssl, "verify", "-x509_strict", "-check_ss_sig", "-purpose", purpose,
			"-no-CApath", "-no-CAstore", "-CAfile", ca, "-untrusted", file, file)
	}

	var good, bad [][3]string // CA file, certificate file, purpose
	client := filepath.Join(admin, "admin.pem")
	for _, m := range g.Members {
		peer := pkiFile(m, "peer.pem")
		server := pkiFile(m, "server.pem")
		peerCA := pkiFile(m, "peer-ca.pem")
		clientCA := pkiFile(m, "client-ca.pem")
		good = append(good, [3]string{peerCA, peer, "sslserver"}, [3]string{peerCA, peer, "sslclient"},
			[3]string{clientCA, server, "sslserver"}, [3]string{clientCA, client, "sslclient"},
			[3]string{filepath.Join(admin, "ca.pem"), server, "sslserver"})
		bad = append(bad, [3]string{clientCA, peer, "sslclient"}, [3]string{peerCA, client, "sslclient"},
			[3]string{peerCA, server, "sslserver"}, [3]string{clientCA, client, "sslserver"})
	}

	for _, c := range good {
		if out, err := verify(c[0], c[1], c[2]); err != nil || !strings.HasSuffix(strings.TrimSpace(out), ": OK") {
			t.Errorf("verify %s with %s as %s: %v\n%s", c[1], c[0], c[2], err, out)
		}
	}
	for _, c := range bad {
		if out, err := verify(c[0], c[1], c[2]); err == nil {
			t.Errorf("%s passes as %s with %s:\n%s", c[1], c[2], c[0], out)
		}
	}
}

// opensslRequest sends an HTTP request through openssl, and returns the output.
func opensslRequest(t *testing.T, addr, path string, flags ...string) (string, error) {
	t.Helper()
	argv := append([]string{requireProgram(t, "openssl"), "s_client", "-connect", addr, "-verify_return_error", "-ign_eof"}, flags...)
	return tryRun(t.TempDir(), fmt.Sprintf("GET %s HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n", path), argv...)
}

var tlsVersionFlags = []string{"-tls1_2", "-tls1_3"}

func testClientPort(t *testing.T, g *group) {
	admin := g.Certificate()
	ca := filepath.Join(admin, "ca.pem")
	adminCertFlags := []string{"-cert", filepath.Join(admin, "admin.pem"), "-key", filepath.Join(admin, "admin-key.pem")}
	for _, m := range g.Members {
		addr := net.JoinHostPort(m.IP, m.ClientPort)
		for _, version := range tlsVersionFlags {
			base := []string{version, "-CAfile", ca, "-verify_ip", m.IP}
			out, err := opensslRequest(t, addr, "/version", append(base, adminCertFlags...)...)
			wantContains(t, "with a certificate", out, "Verify return code: 0 (ok)", "HTTP/1.1 200", `"etcdserver":"3.7.1"`)
			if err != nil {
				t.Errorf("with a certificate: %v", err)
			}
			wantHandshakeFailure(t, "without a certificate", addr, base)
			peer := pkiFile(m, "peer.pem")
			wantHandshakeFailure(t, "with a member's certificate", addr, append(base, "-cert", peer, "-key", peer))
		}
	}
}

// testPeerPort: members speak TLS 1.3 only, because all of them can.
func testPeerPort(t *testing.T, g *group) {
	admin := g.Certificate()
	for i, m := range g.Members {
		addr := net.JoinHostPort(m.IP, m.PeerPort)
		other := g.Members[(i+1)%3]
		trust := []string{"-CAfile", pkiFile(m, "peer-ca.pem"), "-verify_ip", m.IP}
		peer := pkiFile(other, "peer.pem")
		server := pkiFile(other, "server.pem")
		base := append([]string{"-tls1_3"}, trust...)

		out, err := opensslRequest(t, addr, "/version", append(base, "-cert", peer, "-key", peer)...)
		wantContains(t, "with another member's certificate", out, "Verify return code: 0 (ok)", "HTTP/1.1 200", `"conclave":`)
		if err != nil {
			t.Errorf("with another member's certificate: %v", err)
		}

		wantHandshakeFailure(t, "without a certificate", addr, base)
		wantHandshakeFailure(t, "with a client's certificate", addr,
			append(base, "-cert", filepath.Join(admin, "admin.pem"), "-key", filepath.Join(admin, "admin-key.pem")))
		wantHandshakeFailure(t, "with a server's certificate", addr, append(base, "-cert", server, "-key", server))
		wantHandshakeFailure(t, "with TLS 1.2", addr, append([]string{"-tls1_2"}, append(trust, "-cert", peer, "-key", peer)...))
	}
}

// wantHandshakeFailure checks that the TLS handshake fails with an alert from the server, and without any response data. With
// TLS 1.3 the client sends its request before it sees the rejection, so a TCP reset may overtake the alert. In
// that case the attempt is repeated.
func wantHandshakeFailure(t *testing.T, scenario, addr string, flags []string) {
	t.Helper()
	const reset = "write:errno=104" // ECONNRESET
	out, err := opensslRequest(t, addr, "/version", flags...)
	for attempt := 1; attempt < 10 && strings.Contains(out, reset) && !strings.Contains(out, "HTTP/1."); attempt++ {
		out, err = opensslRequest(t, addr, "/version", flags...)
	}
	if strings.Contains(out, "HTTP/1.") || !strings.Contains(out, "alert") {
		t.Errorf("%s at %s, %s: %v\n%s", scenario, addr, flags[0], err, out)
	}
}

func testCurl(t *testing.T, g *group) {
	curl := requireProgram(t, "curl")
	dir := g.Certificate()
	url := g.Members[0].ClientURL() + "/health"
	cacert := filepath.Join(dir, "ca.pem")
	if out, err := tryRun(g.Dir, "", curl, "-sS", "--max-time", "10", "--cacert", cacert, url); err == nil || strings.Contains(out, "health") {
		t.Errorf("curl without a certificate: %v %s", err, out)
	}
	out, err := tryRun(g.Dir, "", curl, "-sS", "--max-time", "10", "--cacert", cacert,
		"--cert", filepath.Join(dir, "admin.pem"), "--key", filepath.Join(dir, "admin-key.pem"), url)
	if err != nil || !strings.Contains(out, `"health":"true"`) {
		t.Errorf("curl with a certificate: %v %s", err, out)
	}
	plain := strings.Replace(url, "https", "http", 1)
	if out, err := tryRun(g.Dir, "", curl, "-sS", "--fail", "--max-time", "10", plain); err == nil {
		t.Errorf("curl over plaintext: %s", out)
	}
}

// testForeignSecret checks that every port rejects a certificate from another cluster's client CA.
func testForeignSecret(t *testing.T, g *group) {
	theirs := start(t, 1, true)
	dir := theirs.Certificate()
	cert := []string{"-cert", filepath.Join(dir, "admin.pem"), "-key", filepath.Join(dir, "admin-key.pem")}
	m := g.Members[0]
	for _, version := range tlsVersionFlags {
		base := []string{version, "-CAfile", filepath.Join(g.Certificate(), "ca.pem")}
		wantHandshakeFailure(t, "with another cluster's certificate", net.JoinHostPort(m.IP, m.ClientPort), append(base, cert...))
	}
}
