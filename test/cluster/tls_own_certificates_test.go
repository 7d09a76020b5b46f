//go:build interop

package cluster_test

import (
	"net"
	"path/filepath"
	"strings"
	"testing"
)

// Certificates from a user-provided CA work with the same flags in conclave and etcd.
func TestOwnCertificates_sameFlagsAsEtcd(t *testing.T) {
	t.Parallel()
	for name, program := range map[string]string{"conclave": conclave, "etcd": toolPath(t, "etcd")} {
		t.Run(name, func(t *testing.T) {
			g := newGroup(t, 3, true)
			issueOwnCerts(t, g)
			for _, m := range g.Members {
				launchWithOwnCerts(m, program)
			}
			g.AwaitReady()
			wantSameMemberList(g)
			checkOwnCerts(t, g)
			stopAll(g)
		})
	}
}

// launchWithOwnCerts starts the member with its own certificates in the place of the
// cluster secret.
func launchWithOwnCerts(m *member, program string, more ...string) {
	launchWith(m, program, append(ownCertFlags(m), more...)...)
}

// launchWith starts the member with these flags in the place of the cluster secret.
func launchWith(m *member, program string, tlsFlags ...string) {
	argv := []string{program}
	for _, arg := range m.Flags() {
		if arg != "--cluster-secret-file" && arg != m.Cluster.Secret {
			argv = append(argv, arg)
		}
	}
	m.Proc = launch(m.Cluster.T, m.Name, m.Home, append(argv, tlsFlags...)...)
}

// A member joins a running cluster that uses user-provided certificates.
func TestOwnCertificates_join(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 2, true)
	issueOwnCerts(t, g)
	first := g.Members[0]
	second := g.Members[1]
	g.Members = g.Members[:1]
	launchWithOwnCerts(first, conclave)
	first.AwaitReady()

	g.Members = append(g.Members, second)
	launchWithOwnCerts(second, conclave, "--initial-cluster-state", "existing")
	awaitRefusal(t, second.Proc, "run \"conclave member add m2 --peer-urls="+second.PeerURL())

	first.Run(toolPath(t, "etcdctl"), "member", "add", second.Name, "--peer-urls", second.PeerURL())
	launchWithOwnCerts(second, conclave, "--initial-cluster-state", "existing")
	second.AwaitReady()
	awaitVoters(t, g)
	wantSameMemberList(g)
}

// issueOwnCerts creates the CA, and from it a certificate for each port and for the client.
func issueOwnCerts(t *testing.T, g *group) {
	t.Helper()
	ca := filepath.Join(g.Dir, "ca")
	mustRun(t, g.Dir, conclave, "cert", "ca", "init", "--dir", ca)
	for _, m := range g.Members {
		// Members verify a peer's source address, which is 127.0.0.1 on loopback.
		for _, profile := range []string{"server", "peer"} {
			mustRun(t, g.Dir, conclave, "cert", "issue", "--ca-dir", ca, "--profile", profile, "--cn", m.Name,
				"--hosts", m.IP+",127.0.0.1", "--out", filepath.Join(m.Home, profile))
		}
	}
	g.Admin = filepath.Join(g.Dir, "admin")
	mustRun(t, g.Dir, conclave, "cert", "issue", "--ca-dir", ca, "--profile", "client", "--cn", "admin", "--out", g.Admin)
}

func ownCertFlags(m *member) []string {
	file := func(profile, name string) string { return filepath.Join(m.Home, profile, name) }
	return []string{
		"--cert-file", file("server", m.Name+".pem"), "--key-file", file("server", m.Name+"-key.pem"),
		"--trusted-ca-file", file("server", "ca.pem"), "--client-cert-auth",
		"--peer-cert-file", file("peer", m.Name+".pem"), "--peer-key-file", file("peer", m.Name+"-key.pem"),
		"--peer-trusted-ca-file", file("peer", "ca.pem"), "--peer-client-cert-auth",
	}
}

func checkOwnCerts(t *testing.T, g *group) {
	t.Helper()
	ca := filepath.Join(g.Admin, "ca.pem")
	openssl := requireProgram(t, "openssl")
	adminCertFlags := []string{"-cert", filepath.Join(g.Admin, "admin.pem"), "-key", filepath.Join(g.Admin, "admin-key.pem")}

	for _, m := range g.Members {
		for _, cert := range []string{filepath.Join(m.Home, "server", m.Name+".pem"), filepath.Join(m.Home, "peer", m.Name+".pem")} {
			mustRun(t, g.Dir, openssl, "verify", "-x509_strict", "-purpose", "sslserver", "-CAfile", ca, cert)
		}

		addr := net.JoinHostPort(m.IP, m.ClientPort)
		base := []string{"-tls1_3", "-CAfile", ca, "-verify_ip", m.IP}
		out, err := opensslRequest(t, addr, "/version", append(base, adminCertFlags...)...)
		if err != nil || !strings.Contains(out, "HTTP/1.1 200") {
			t.Errorf("with a certificate: %v\n%s", err, out)
		}

		wantHandshakeFailure(t, "without a certificate", addr, base)
		wantHandshakeFailure(t, "peer port without a certificate", net.JoinHostPort(m.IP, m.PeerPort), base)
		if out, err := m.Ctl(toolPath(t, "etcdctl"), "put", "k", m.Name); err != nil || out != "OK\n" {
			t.Errorf("etcdctl put through %s: %q %v", m.Name, out, err)
		}
	}
}
