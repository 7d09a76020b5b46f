package trust

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
	"github.com/conclave-kv/conclave/pki/certificate"
)

var trustPause = flag.Duration("trustpause", 50*time.Millisecond, "the pause of each writer between two writes")

var trustTime = flag.Duration("trusttime", 0, "how long TestTrust_replacedUnderLoad takes in fake time; the default is 5s, or 1m with TEST_LONG")

// minLifetime is the shortest lifetime of members' certificates in this test.
const minLifetime = 20 * time.Second

const writerCount = 4

func duration() time.Duration {
	if testkit.Long() {
		return cmp.Or(*trustTime, 3*minLifetime)
	}
	return cmp.Or(*trustTime, 5*time.Second)
}

// renewingClient is a client that reconnects after its certificate is replaced, as an application does with
// `conclave cert renew --then`.
type renewingClient struct {
	t      *testing.T
	urls   []string
	serial string // of the latest renewal
	client atomic.Pointer[clientv3.Client]
	used   [writerCount]atomic.Pointer[clientv3.Client] // for the latest write of each writer
}

// renew requests a new certificate with the current one, and returns once no write uses the old one.
func (h *renewingClient) renew() {
	h.t.Helper()
	key, err := certificate.NewKey()
	if err != nil {
		h.t.Fatal(err)
	}
	csr, err := certificate.NewRequest(key)
	if err != nil {
		h.t.Fatal(err)
	}

	old := h.client.Load()
	resp, err := conclavepb.NewPKIClient(old.ActiveConnection()).Issue(testContext(h.t), &conclavepb.IssueRequest{Profile: "client", Cn: "root", Csr: csr})
	if err != nil {
		h.t.Fatal(err)
	}

	cert, err := certificate.FirstCertificate(resp.GetCertificatePem())
	if err != nil {
		h.t.Fatal(err)
	}
	h.serial = cert.SerialNumber.Text(16)

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(resp.GetCaPem())
	h.connect(&tls.Config{RootCAs: roots, Certificates: []tls.Certificate{{Certificate: [][]byte{cert.Raw}, PrivateKey: key}}})

	for i := range h.used {
		testkit.Until(h.t, "a writer to use the new certificate", func() bool { return h.used[i].Load() == h.client.Load() })
	}
}

func (h *renewingClient) connect(config *tls.Config) {
	h.t.Helper()
	client, err := testcluster.NewClient(h.t, clientv3.Config{Endpoints: h.urls, DialTimeout: time.Minute, TLS: config})
	if err != nil {
		h.t.Fatal(err)
	}
	h.client.Store(client)
}

// write puts keys until ctx ends. No request may fail.
func (h *renewingClient) write(ctx context.Context, writer int, writes *atomic.Int64) {
	name := fmt.Sprint("writer/", writer)
	for ctx.Err() == nil {
		client := h.client.Load()
		h.used[writer].Store(client)

		reqCtx, cancel := context.WithTimeout(context.Background(), time.Minute)
		_, err := client.Put(reqCtx, name, "")
		cancel()
		if err != nil {
			h.t.Errorf("write of %s failed after %d writes in total: %v", name, writes.Load(), err)
			return
		}
		writes.Add(1)
		time.Sleep(*trustPause)
	}
}

// checkRotated returns an error unless every member has a host key, and a certificate of the newest CAs.
func (h *renewingClient) checkRotated() error {
	trust, err := conclavepb.NewPKIClient(h.client.Load().ActiveConnection()).Trust(testContext(h.t), &conclavepb.TrustRequest{})
	for _, m := range trust.GetMembers() {
		if !m.GetHostKey() || m.GetGeneration() != uint64(len(trust.GetCas())) {
			return fmt.Errorf("%v", trust)
		}
	}
	return err
}

// awaitExpiryAfter waits until a member has a certificate that expires after a time.
func (h *renewingClient) awaitExpiryAfter(at time.Time) {
	h.t.Helper()
	testkit.Until(h.t, "a member to renew its certificate", func() bool {
		list, _ := conclavepb.NewPKIClient(h.client.Load().ActiveConnection()).List(testContext(h.t), &conclavepb.ListRequest{})
		return slices.ContainsFunc(list.GetCertificates(), func(r *conclavepb.CertificateRecord) bool {
			return r.GetMember() != 0 && r.GetNotAfter() > at.Unix()
		})
	})
}

// While clients write, certificates are renewed, both CAs are rotated twice and the cluster secret once,
// and a host is evicted. No member restarts, and no request fails.
func TestTrust_replacedUnderLoad(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		lifetime := max(duration()/6, minLifetime)
		c := testcluster.Start(t, 3, testcluster.Options{
			Secure:    true,
			Configure: func(_ int, cfg *daemon.Config) { cfg.CertificateLifetime = lifetime },
		})

		evicted := (c.AwaitLeader() + 1) % 3
		h := &renewingClient{t: t}
		for i, m := range c.Members {
			if i != evicted {
				h.urls = append(h.urls, m.ClientURL)
			}
		}
		h.connect(c.ClientTLS("root"))

		began := time.Now()
		ctx, stop := context.WithCancel(t.Context())
		var writers sync.WaitGroup
		var writes atomic.Int64
		for i := range writerCount {
			writers.Go(func() { h.write(ctx, i, &writes) })
		}

		advanceTo := func(fraction float64) { // waits until this fraction of the test has passed, and the previous step has settled
			time.Sleep(time.Until(began.Add(time.Duration(fraction * float64(duration())))))
			testkit.UntilNoError(t, time.Minute, "the members to use the newest CAs", h.checkRotated)
		}
		runStep := func(name string, do func(context.Context, conclavepb.PKIClient) error) {
			t.Helper()
			if err := do(testContext(t), conclavepb.NewPKIClient(h.client.Load().ActiveConnection())); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			t.Logf("%v: %s, after %d writes", time.Since(began).Round(time.Second), name, writes.Load())
		}

		rotate := func(ctx context.Context, ca conclavepb.PKIClient) error {
			_, err := ca.RotateCA(ctx, &conclavepb.RotateCARequest{})
			return err
		}
		retire := func(ctx context.Context, ca conclavepb.PKIClient) error {
			_, err := ca.RetireCA(ctx, &conclavepb.RetireCARequest{Confirmed: true})
			return err
		}

		for round := range 2 {
			advanceTo(0.1 + 0.25*float64(round))
			runStep("new CAs", rotate)
			advanceTo(0.2 + 0.25*float64(round))
			h.renew()
			runStep("the previous CAs are retired", retire)
		}

		advanceTo(0.55)
		runStep("a new cluster secret", func(ctx context.Context, ca conclavepb.PKIClient) error {
			_, err := ca.RotateSecret(ctx, &conclavepb.RotateSecretRequest{})
			return err
		})

		advanceTo(0.65)
		runStep("a host is evicted", func(ctx context.Context, ca conclavepb.PKIClient) error {
			_, err := ca.Evict(ctx, &conclavepb.EvictRequest{Member: c.Members[evicted].Daemon.ID(), Confirmed: true, Keep: []string{h.serial}})
			return err
		})
		h.renew()
		advanceTo(0.8)
		runStep("the CAs of that host are retired", retire)

		renewedAfter := time.Now().Add(lifetime / 4) // the last step issues certificates too
		advanceTo(1)
		if duration() > lifetime {
			h.awaitExpiryAfter(renewedAfter.Add(lifetime))
		}
		stop()
		writers.Wait()

		list, err := conclavepb.NewPKIClient(h.client.Load().ActiveConnection()).List(testContext(t), &conclavepb.ListRequest{})
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("%d writes, %d certificates", writes.Load(), len(list.GetCertificates()))
		// A member gets two certificates at the start, for each of three CA generations, and at each renewal.
		if len(list.GetCertificates()) < 3*2+3*4+2*2 {
			t.Error("the members' certificates were not renewed meanwhile")
		}
	})
}

func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}
