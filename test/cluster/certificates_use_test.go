package cluster_test

import (
	"crypto/tls"
	"encoding/pem"
	"io"
	"maps"
	"regexp"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

// certUseFixture is a cluster whose clients have certificates valid for 200 seconds.
type certUseFixture struct {
	*testcluster.Cluster
	t    *testing.T
	root *tls.Config
}

func newCertUseFixture(t *testing.T) certUseFixture {
	c := testcluster.Start(t, 3, testcluster.Options{Secure: true})
	return certUseFixture{c, t, c.ClientTLS("root")}
}

func (b certUseFixture) check(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b certUseFixture) connect(member int, as *tls.Config) *clientv3.Client {
	cl := clientWith(b.t, as, b.Members[member].ClientURL)
	_, err := cl.Get(testContext(b.t), "key")
	b.check(err)
	return cl
}

func (b certUseFixture) admin() conclavepb.PKIClient {
	return conclavepb.NewPKIClient(b.connect(0, b.root).ActiveConnection())
}

// issue requests a certificate from the first member.
func (b certUseFixture) issue(as *tls.Config, user string) *tls.Config {
	cl := b.connect(0, as)
	defer cl.Close()

	key := freshKey(b.t)
	req := &conclavepb.IssueRequest{Profile: "client", Cn: user, Csr: pkitest.NewRequest(b.t, key), LifetimeSeconds: 200}
	resp, err := conclavepb.NewPKIClient(cl.ActiveConnection()).Issue(testContext(b.t), req)
	b.check(err)

	block, _ := pem.Decode(resp.GetCertificatePem())
	return &tls.Config{RootCAs: b.root.RootCAs, Certificates: []tls.Certificate{{Certificate: [][]byte{block.Bytes}, PrivateKey: key}}}
}

// wantOverdue checks the list, the metric and the status of the first member.
func (b certUseFixture) wantOverdue(want ...string) []*conclavepb.CertificateRecord {
	b.t.Helper()
	list, err := b.admin().List(testContext(b.t), &conclavepb.ListRequest{NeedsAttention: true})
	b.check(err)
	var listed []string
	for _, r := range list.GetCertificates() {
		listed = append(listed, r.GetSubject())
	}
	slices.Sort(listed)

	resp, err := testcluster.HTTPClient(b.t, b.root).Get(b.Members[0].ClientURL + "/metrics")
	b.check(err)
	defer resp.Body.Close()
	metrics, err := io.ReadAll(resp.Body)
	b.check(err)
	var alerted []string
	for _, match := range regexp.MustCompile(`overdue_timestamp_seconds{cn="(\w+)"}`).FindAllSubmatch(metrics, -1) {
		alerted = append(alerted, string(match[1]))
	}

	if !slices.Equal(listed, want) || !slices.Equal(alerted, want) {
		b.t.Errorf("listed %v, alerted %v; want %v", listed, alerted, want)
	}
	if len(want) > 0 {
		b.wantWarning(b.t)
	}
	return list.GetCertificates()
}

func (b certUseFixture) wantWarning(t *testing.T) {
	overview, err := conclavepb.NewOverviewClient(b.connect(0, b.root).ActiveConnection()).Show(testContext(t), &conclavepb.OverviewRequest{})
	b.check(err)

	var found []health.Condition
	for _, d := range overview.GetStatus().GetDetails() {
		found = append(found, health.FromProto(d.GetCondition()))
	}
	testhealth.Provoked(t, "client-certificates-overdue", found...)
}

// The clients connect to other members than the one that renews and reports.
func TestCertificateUse_attention(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		b := newCertUseFixture(t)
		certs := map[string]*tls.Config{}
		for _, user := range []string{"cron", "healthy", "stale", "restarted", "replica", "unused"} {
			certs[user] = b.issue(b.root, user)
		}
		otherReplica := b.issue(b.root, "replica")
		b.connect(1, certs["replica"])

		var files atomic.Pointer[tls.Config]
		files.Store(certs["healthy"])
		reload := func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &files.Load().Certificates[0], nil }
		b.connect(1, &tls.Config{RootCAs: b.root.RootCAs, GetClientCertificate: reload}).Watch(t.Context(), "key")

		time.Sleep(120 * time.Second)
		b.connect(2, certs["cron"]).Close()
		files.Store(b.issue(certs["healthy"], "healthy"))
		b.connect(1, b.issue(otherReplica, "replica"))
		newStale := b.issue(certs["stale"], "stale")
		newRestarted := b.issue(certs["restarted"], "restarted")
		b.wantOverdue()

		time.Sleep(20 * time.Second)
		b.connect(1, certs["stale"]).Close()
		b.connect(1, certs["restarted"]).Close()
		time.Sleep(10 * time.Second)
		b.wantOverdue("cron", "replica", "restarted", "stale")

		b.connect(2, newRestarted)
		time.Sleep(10 * time.Second)
		b.wantOverdue("cron", "replica", "stale")

		time.Sleep(50 * time.Second)
		b.connect(0, newStale).Close() // the renewal job uses the new certificate
		for _, m := range b.Members {
			m.Stop()
			m.Launch()
			m.AwaitReady()
		}
		for _, r := range b.wantOverdue("cron", "replica", "stale") {
			_, err := b.admin().Revoke(testContext(t), &conclavepb.RevokeRequest{Serial: r.GetSerial()})
			b.check(err)
		}
		b.wantOverdue()
	})
}

// What one host of a user does must not hide the certificate of another.
func TestCertificateUse_twoHosts(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		b := newCertUseFixture(t)
		first := b.issue(b.root, "pair")
		copied := b.issue(b.root, "copy")

		time.Sleep(110 * time.Second)
		b.connect(1, first).Close()
		b.connect(1, b.issue(b.root, "pair")).Close()
		renewed := b.issue(copied, "copy")
		b.connect(1, renewed).Close()

		time.Sleep(30 * time.Second)
		b.connect(1, copied).Close()
		for member := range b.Members {
			b.connect(member, renewed).Close()
		}
		time.Sleep(10 * time.Second)
		b.wantOverdue("copy", "pair")

		b.issue(copied, "copy") // the second host's timer
		time.Sleep(80 * time.Second)
		b.wantOverdue("pair")
	})
}

func TestCertificateUse_rotation(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		b := newCertUseFixture(t)
		certs := map[string]*tls.Config{}
		for _, user := range []string{"api", "web", "cron", "spare"} {
			certs[user] = b.issue(b.root, user)
		}
		api := b.connect(1, certs["api"])
		b.connect(2, certs["web"])
		b.connect(1, certs["cron"]).Close()

		_, err := b.admin().RotateCA(testContext(t), &conclavepb.RotateCARequest{})
		b.check(err)
		b.issue(certs["api"], "api")
		b.issue(certs["web"], "web")
		api.Close()
		time.Sleep(time.Second)

		expect := func(warnings int, want map[string]string) {
			t.Helper()
			trust, err := b.admin().Trust(testContext(t), &conclavepb.TrustRequest{})
			b.check(err)
			retire, err := b.admin().RetireCA(testContext(t), &conclavepb.RetireCARequest{})
			b.check(err)

			for _, list := range [][]*conclavepb.CertificateRecord{trust.GetOldCertificates(), retire.GetCertificates()} {
				got := map[string]string{}
				for _, r := range list {
					got[r.GetSubject()] = r.GetUse()
				}
				delete(got, "root")
				if !maps.Equal(got, want) || len(trust.GetWarnings()) != warnings {
					t.Errorf("%v with warnings %q; want %v", got, trust.GetWarnings(), want)
				}
			}
		}
		expect(0, map[string]string{"api": "replaced", "web": "connected", "cron": "used", "spare": "unused"})

		b.Isolate(2)
		time.Sleep(10 * time.Second)
		expect(1, map[string]string{"api": "unknown", "web": "unknown", "cron": "used", "spare": "unknown"})
	})
}
