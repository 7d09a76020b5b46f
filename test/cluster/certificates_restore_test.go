package cluster_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/vault"
)

// A restored cluster gets new CAs unless it is told to keep those of the snapshot. A host that knows that their
// keys may be compromised does not restore them.
func TestTrust_restoredCluster(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{Secure: true})
		admin := secureClient(t, c, "root")

		// Issue a certificate for alice, and take a snapshot.
		key, err := certificate.NewKey()
		if err != nil {
			t.Fatal(err)
		}
		csr, err := certificate.NewRequest(key)
		if err != nil {
			t.Fatal(err)
		}
		issued, err := conclavepb.NewPKIClient(admin.ActiveConnection()).Issue(testContext(t), &conclavepb.IssueRequest{Profile: "client", Cn: "alice", Csr: csr})
		if err != nil {
			t.Fatal(err)
		}
		cert, err := certificate.FirstCertificate(issued.GetCertificatePem())
		if err != nil {
			t.Fatal(err)
		}
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(issued.GetCaPem())
		alice := &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{{Certificate: [][]byte{cert.Raw}, PrivateKey: key}}}
		file := saveSnapshot(t, admin)

		restoreCluster := func(newCAs bool) (*testcluster.Cluster, datadir.Restored) {
			t.Helper()
			target := testcluster.New(t, 1, testcluster.Options{Secure: true})
			target.SecretFile = c.SecretFile
			m := target.Members[0]
			r, err := datadir.Restore(datadir.RestoreConfig{
				Snapshot: file, DataDir: m.Dir, Name: m.Name, InitialCluster: m.Config().InitialCluster,
				Token: m.Config().InitialClusterToken, PeerURLs: m.PeerURL, NewCAs: newCAs,
			})
			if err != nil {
				t.Fatal(err)
			}
			return target, r
		}

		fresh, r := restoreCluster(true)
		if len(r.Ended()) != 1 || r.Ended()[0].GetSubject() != "alice" {
			t.Errorf("certificates that the restore invalidates: %v", r.Ended())
		}
		launchAll(fresh.Members[0])
		if acceptsClient(t, fresh.Members[0].ClientURL, alice) || !acceptsClient(t, fresh.Members[0].ClientURL, fresh.ClientTLS("alice")) {
			t.Error("new CAs: the old certificate is accepted, or a new one is rejected")
		}

		kept, r := restoreCluster(false)
		launchAll(kept.Members[0])
		if len(r.Ended()) != 0 || !acceptsClient(t, kept.Members[0].ClientURL, alice) {
			t.Errorf("kept CAs: the old certificate is rejected (%v)", r.Ended())
		}

		// This host's key file marks the snapshot's trust domain as distrusted.
		evicted, _ := restoreCluster(false)
		host, err := vault.NewHostKey(evicted.Members[0].HostKeyFile(), time.Now())
		if err != nil {
			t.Fatal(err)
		}
		text, err := os.ReadFile(evicted.Members[0].HostKeyFile())
		if err != nil {
			t.Fatal(err)
		}
		text = fmt.Appendf(text, "#distrusted %s 1\n", issued.GetTrustDomain())
		if err := os.WriteFile(evicted.Members[0].HostKeyFile(), text, 0o600); err != nil {
			t.Fatal(err)
		}

		evicted.Members[0].Launch()
		if err := evicted.Members[0].AwaitExit(); err == nil || !strings.Contains(err.Error(), "--keep-cas") {
			t.Errorf("with %v: %v", host, err)
		}
	})
}
