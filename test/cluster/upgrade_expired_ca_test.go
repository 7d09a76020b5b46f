//go:build interop

package cluster_test

import (
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/released"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
	"github.com/conclave-kv/conclave/test/testproc"
)

// signIntermediate has a company certify the request in a CA directory, and returns the file with the chain.
func signIntermediate(t *testing.T, dir string, notBefore, notAfter time.Time) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, "ca.csr"))
	testkit.Must(t, err)
	block, _ := pem.Decode(text)
	request, err := x509.ParseCertificateRequest(block.Bytes)
	testkit.Must(t, err)

	company := pkitest.Company{Key: pkitest.NewKey(t)}
	company.Cert = company.Sign(t, company.Key.Public(), func(c *x509.Certificate) {
		c.Subject.CommonName = "root of the company"
		c.NotBefore = notBefore
		c.NotAfter = notAfter.AddDate(10, 0, 0)
	})
	intermediate := company.Sign(t, request.PublicKey, func(c *x509.Certificate) {
		c.NotBefore = notBefore
		c.NotAfter = notAfter
	})
	return writeFile(t, dir+".pem", string(certificate.EncodeCertificates(intermediate, company.Cert)))
}

// asRootOf returns a command that connects to a member with root's certificate in the cluster's directory.
func asRootOf(m *member, program string, args ...string) []string {
	flags := []string{"--endpoints", m.ClientURL(), "--cacert", "ca.pem", "--cert", "root.pem", "--key", "root-key.pem"}
	return slices.Concat([]string{program}, flags, args)
}

// formWithExpiredCA runs a release in the past, with a company's CA that has expired by now.
func formWithExpiredCA(t *testing.T, g *group) {
	t.Helper()
	const age = 200 * 24 * time.Hour
	old := testproc.ShiftClock(t, released.Latest.Binary(t), -age)
	g.Program = old
	g.Launch()

	m := g.Members[0]
	testproc.Retry(t, g.Dir, "wrote", old, "cert", "issue", "root", "--out", ".", "--data-dir", m.DataDir, "--cluster-secret-file", g.Secret)
	testproc.Retry(t, g.Dir, "nothing to finish", asRootOf(m, old, "upgrade", "status")...)
	testproc.Run(t, g.Dir, old, "cert", "ca", "init", "--dir", "company", "--csr")
	chain := signIntermediate(t, filepath.Join(g.Dir, "company"), time.Now().Add(-2*age), time.Now().Add(-age/2))
	testproc.Run(t, g.Dir, old, "cert", "ca", "import", "--dir", "company", chain)

	for _, command := range []string{"cert ca rotate --ca-dir company", "cert renew root.pem --force", "cert ca retire --yes"} {
		testproc.Run(t, g.Dir, asRootOf(m, old, strings.Fields(command+" --command-timeout 1m")...)...)
	}
	for _, m := range g.Members {
		testproc.Retry(t, g.Dir, "OK", asRootOf(m, old, "put", "k", "kept")...)
	}
	for _, m := range g.Members {
		m.Proc.Stop()
	}
}

// Members whose client CA has expired start, and the command that they log replaces it.
func TestReleased_expiredClientCAIsReplacedOnAHost(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3, true)
	formWithExpiredCA(t, g)

	g.Program = conclave
	for _, m := range g.Members {
		m.Launch("--audit-log", filepath.Join(m.Home, "audit.log"))
	}
	for _, m := range g.Members {
		m.Proc.AwaitOutput(serveTimeout, "the client CA expired at")
		if out, err := testproc.Try(g.Dir, "", asRootOf(m, conclave, "--insecure-skip-tls-verify", "--command-timeout=1s", "get", "k")...); err == nil {
			t.Fatalf("%s accepts an expired certificate: %s", m.Name, out)
		}
	}

	m := g.Members[1]
	awaitDoctorOutput(t, m.Home, append([]string{conclave, "doctor"}, m.Flags()...), "failed certificate-ends", "cert ca rotate --data-dir")
	advised := func(command string) []string {
		line := regexp.MustCompile(`conclave (` + command + ` --data-dir [^\\"]+)`).FindStringSubmatch(m.Proc.Output())
		if line == nil {
			t.Fatalf("the log does not advise %s", command)
		}
		return append([]string{conclave}, strings.Fields(line[1])...)
	}
	issue := append(advised("cert issue root"), "--out", ".", "--force")
	refusal, _ := testproc.Try(g.Dir, "", issue...)
	wantContains(t, "an issuance before the rotation", refusal, "cert ca rotate --data-dir")

	testproc.Run(t, g.Dir, advised("cert ca rotate")...)
	testproc.Run(t, g.Dir, issue...)
	for _, m := range g.Members {
		testproc.Retry(t, g.Dir, "kept", asRootOf(m, conclave, "get", "k")...)
	}
	testproc.Retry(t, g.Dir, "Healthy", asRootOf(m, conclave, "status")...)
	found, _ := testproc.Try(g.Dir, "", asRootOf(m, conclave, "audit", "search")...) // the log lacks the earlier run
	wantContains(t, "the audit log", found, "PKI/RotateCA")

	// Once the expired CA is retired, the release runs on what was written.
	testproc.Run(t, g.Dir, asRootOf(m, conclave, "cert", "ca", "retire", "--yes")...)
	testproc.Run(t, g.Dir, issue...) // waits until the data directory has the retirement
	m.Proc.Stop()
	g.Program = released.Latest.Binary(t)
	m.Launch()
	testproc.Retry(t, g.Dir, "kept", asRootOf(m, conclave, "get", "k")...)
}
