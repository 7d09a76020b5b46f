package cluster_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/memnet"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
	"github.com/conclave-kv/conclave/pki/certificate"
)

var revocationSeeds = flag.Int("revocationseeds", 0, "seeds of TestRevoked_onLaggingMember; the default is 1, or 3 with TEST_LONG")

const (
	laggingSecretKey = "secret"
	laggingNewSecret = "written after the revocation"
	// laggingFaultLimit bounds a fault and the recovery from it. It is below the request timeout, so valid clients
	// must see no error.
	laggingFaultLimit = 5 * time.Second
)

// A laggingFault keeps a member from applying entries for a time.
type laggingFault struct {
	name  string
	begin func(c *testcluster.Cluster, m *testcluster.Member, duration time.Duration)
}

var laggingFaults = []laggingFault{
	{"paused", func(c *testcluster.Cluster, m *testcluster.Member, duration time.Duration) {
		// Its connections stay open, and what was sent meanwhile arrives afterwards.
		m.PauseSyncs(duration)
		for _, other := range c.Members {
			if other != m {
				c.SetLink(m, other, memnet.Link{Latency: duration})
			}
		}
		time.AfterFunc(duration, func() { c.SetLinks(memnet.Link{Latency: time.Millisecond}) })
	}},
	{"isolated", func(c *testcluster.Cluster, m *testcluster.Member, duration time.Duration) {
		c.Isolate(m.Index)
		time.AfterFunc(duration, c.Heal)
	}},
	{"stalled", func(_ *testcluster.Cluster, m *testcluster.Member, duration time.Duration) { m.PauseSyncs(duration) }},
}

// A revocationWay ends the certificate of the user "suspect".
type revocationWay struct {
	name      string
	needsAuth bool // without authentication, a certificate needs no user
	rotates   bool // the CAs are rotated between the suspect's certificate and the others
	evicts    bool // the cluster has five members, and the suspect's certificate is not in the inventory
	revoke    func(ctx context.Context, s *laggingScenario) error
}

var revocationWays = []revocationWay{
	{name: "certificate", revoke: func(ctx context.Context, s *laggingScenario) error {
		_, err := s.authority().Revoke(ctx, &conclavepb.RevokeRequest{Certificate: s.suspectTLS.Certificates[0].Certificate[0]})
		return err
	}},
	{name: "user", revoke: func(ctx context.Context, s *laggingScenario) error {
		_, err := s.authority().Revoke(ctx, &conclavepb.RevokeRequest{User: "suspect"})
		return err
	}},
	{name: "deletion", needsAuth: true, revoke: func(ctx context.Context, s *laggingScenario) error {
		if _, err := s.admin.UserDelete(ctx, "suspect"); err != nil {
			return err
		}
		s.addAdministrator("suspect") // the name is used again
		return nil
	}},
	{name: "retirement", rotates: true, revoke: func(ctx context.Context, s *laggingScenario) error {
		_, err := s.authority().RetireCA(ctx, &conclavepb.RetireCARequest{Confirmed: true})
		return err
	}},
	{name: "eviction", evicts: true, revoke: func(ctx context.Context, s *laggingScenario) error {
		_, err := s.authority().Evict(ctx, &conclavepb.EvictRequest{Member: s.c.Members[4].Daemon.ID(), Confirmed: true, Keep: s.issued})
		return err
	}},
}

// Once a revocation has returned, no member stores a write that the certificate sends, or returns it anything that
// is written later. A valid client of the lagging member sees no error, and each of its writes is stored once.
func TestRevoked_onLaggingMember(t *testing.T) {
	seeds := *revocationSeeds
	if seeds == 0 {
		seeds = testkit.Cases(1, 3)
	}

	for seed := range seeds {
		next := seed
		for _, authOn := range []bool{true, false} {
			for _, fault := range laggingFaults {
				for member := range 3 {
					next++
					way := revocationWays[next%len(revocationWays)]
					if way.needsAuth && !authOn {
						way = revocationWays[0]
					}

					random := rand.New(rand.NewPCG(uint64(seed), uint64(next)))
					t.Run(fmt.Sprintf("seed %d, auth %t, member %d %s, %s", seed, authOn, member, fault.name, way.name), func(t *testing.T) {
						testcluster.Run(t, func(t *testing.T) {
							newLaggingScenario(t, way, member, authOn).run(fault, random)
						})
					})
				}
			}
		}
	}
}

// A distant member never has all revocations of a series. That must not keep its clients from writing.
func TestRevoked_seriesDoesNotBlockWrites(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const latency = 50 * time.Millisecond
		c := testcluster.Start(t, 3, testcluster.Options{Secure: true})
		leader := c.Members[c.AwaitLeader()]
		distant := c.Members[(leader.Index+1)%3]
		c.SetLinks(memnet.Link{Latency: 5 * time.Millisecond})
		c.SetLink(leader, distant, memnet.Link{Latency: latency})
		authority := conclavepb.NewPKIClient(clientWith(t, c.ClientTLS("root"), leader.ClientURL).ActiveConnection())
		valid := clientWith(t, c.ClientTLS("valid"), distant.ClientURL)

		var revoker sync.WaitGroup
		defer revoker.Wait()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		revoker.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				if _, err := authority.Revoke(t.Context(), &conclavepb.RevokeRequest{User: fmt.Sprint("user", n)}); err != nil {
					t.Error(err)
					return
				}
			}
		})

		for range 5 {
			began := time.Now()
			_, err := valid.Put(testContext(t), "key", "value")
			if took := time.Since(began); err != nil || took > 10*latency {
				t.Fatalf("a write took %v: %v", took, err)
			}
		}
	})
}

// The discovery service is on the client port too, but its requests do not become gRPC calls.
func TestRevoked_discoveryOnLaggingMember(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{Secure: true, Configure: func(_ int, cfg *daemon.Config) {
			cfg.EnableDiscovery = true
		}})
		leader := c.Members[c.AwaitLeader()]
		lagging := c.Members[(leader.Index+1)%3]
		authority := conclavepb.NewPKIClient(clientWith(t, c.ClientTLS("root"), leader.ClientURL).ActiveConnection())

		suspect := testcluster.HTTPClient(t, c.ClientTLS("suspect"))
		createsToken := func() bool {
			resp, err := suspect.Get(lagging.ClientURL + "/new?size=3")
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			return resp.StatusCode == http.StatusOK
		}
		if !createsToken() {
			t.Fatal("a valid certificate cannot create a token")
		}

		lagging.PauseSyncs(time.Second)
		if _, err := authority.Revoke(testContext(t), &conclavepb.RevokeRequest{User: "suspect"}); err != nil {
			t.Fatal(err)
		}
		if createsToken() {
			t.Error("the revoked certificate created a token")
		}
	})
}

type laggingScenario struct {
	t       *testing.T
	c       *testcluster.Cluster
	way     revocationWay
	lagging *testcluster.Member

	suspectTLS     *tls.Config
	issued         []string         // the serial numbers of the other clients' certificates
	admin          *clientv3.Client // of a member that does not lag
	suspect, valid *clientv3.Client // of the lagging member

	revoked      atomic.Bool
	requests     sync.WaitGroup
	acknowledged atomic.Int64 // writes of the valid client
}

func newLaggingScenario(t *testing.T, way revocationWay, member int, authOn bool) *laggingScenario {
	size := 3
	if way.evicts {
		size = 5
	}
	c := testcluster.Start(t, size, testcluster.Options{Secure: true})
	c.SetLinks(memnet.Link{Latency: time.Millisecond})

	s := &laggingScenario{t: t, c: c, way: way, lagging: c.Members[member], suspectTLS: c.ClientTLS("suspect")}
	healthy := c.Members[(member+1)%3].ClientURL
	s.admin = clientWith(t, c.ClientTLS("root"), healthy)
	s.suspect = clientWith(t, s.suspectTLS, s.lagging.ClientURL)
	s.must(s.suspect.Put(testContext(t), laggingSecretKey, "old"))

	if way.rotates {
		s.must(s.authority().RotateCA(testContext(t), &conclavepb.RotateCARequest{}))
	}
	s.valid = clientWith(t, s.issue("valid"), s.lagging.ClientURL)
	s.admin = clientWith(t, s.issue("root"), healthy)
	s.must(s.valid.Get(testContext(t), laggingSecretKey))

	if authOn {
		s.must(s.admin.RoleAdd(testContext(t), "root"))
		for _, user := range []string{"root", "suspect", "valid"} {
			s.addAdministrator(user)
		}
		s.must(s.admin.AuthEnable(testContext(t)))
	}
	time.Sleep(10 * time.Second) // a change of the membership needs connections that are not new
	return s
}

func (s *laggingScenario) must(_ any, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *laggingScenario) authority() conclavepb.PKIClient {
	return conclavepb.NewPKIClient(s.admin.ActiveConnection())
}

func (s *laggingScenario) addAdministrator(user string) {
	s.must(s.admin.UserAddWithOptions(testContext(s.t), user, "", &clientv3.UserAddOptions{NoPassword: true}))
	s.must(s.admin.UserGrantRole(testContext(s.t), user, "root"))
}

// issue returns the settings of a client whose certificate is from the running CA, and in the inventory.
func (s *laggingScenario) issue(user string) *tls.Config {
	key, err := certificate.NewKey()
	s.must(nil, err)
	csr, err := certificate.NewRequest(key)
	s.must(nil, err)
	keyPEM, err := certificate.EncodeKey(key)
	s.must(nil, err)

	issued, err := s.authority().Issue(testContext(s.t), &conclavepb.IssueRequest{Profile: "client", Cn: user, Csr: csr})
	s.must(nil, err)
	s.issued = append(s.issued, issued.GetSerial())
	pair, err := tls.X509KeyPair(issued.GetCertificatePem(), keyPEM)
	s.must(nil, err)

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(issued.GetCaPem())
	return &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots, Certificates: []tls.Certificate{pair}}
}

func (s *laggingScenario) run(fault laggingFault, random *rand.Rand) {
	between := func(least, most time.Duration) time.Duration {
		return least + time.Duration(random.Int64N(int64(most-least)))
	}
	interval := between(20*time.Millisecond, 60*time.Millisecond)
	duration := between(laggingFaultLimit/10, laggingFaultLimit/2)

	clients, stop := context.WithCancel(s.t.Context())
	defer stop()
	s.requests.Go(func() { s.watch(clients) })
	s.requests.Go(func() {
		for n := 0; clients.Err() == nil; n++ {
			s.send(n)
			time.Sleep(interval)
		}
	})

	time.Sleep(between(100*time.Millisecond, time.Second))
	fault.begin(s.c, s.lagging, duration)
	time.Sleep(between(0, duration/4))
	s.must(nil, s.way.revoke(testContext(s.t), s))
	s.revoked.Store(true)
	s.must(s.admin.Put(testContext(s.t), laggingSecretKey, laggingNewSecret))

	time.Sleep(laggingFaultLimit)
	stop()
	s.requests.Wait()
	s.checkStored()
}

// send starts one request of each kind, and does not wait for the responses.
func (s *laggingScenario) send(n int) {
	key := fmt.Sprintf("early/%d", n)
	if s.revoked.Load() {
		key = fmt.Sprintf("late/%d", n)
	}
	read := clientv3.OpGet(laggingSecretKey)

	for _, op := range []clientv3.Op{
		read,
		clientv3.OpGet(laggingSecretKey, clientv3.WithSerializable()),
		clientv3.OpPut(key, ""),
		clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpPut(key+"/txn", ""), read}, nil),
	} {
		s.requests.Go(func() {
			ctx, cancel := context.WithTimeout(s.t.Context(), laggingFaultLimit)
			defer cancel()
			resp, _ := s.suspect.Do(ctx, op) // any error is right
			s.checkReturned("a request", (*pb.RangeResponse)(resp.Get()), (*pb.TxnResponse)(resp.Txn()))
		})
	}
	s.requests.Go(func() { s.writeValid(fmt.Sprintf("valid/%d", n)) })
}

// writeValid also reads the key, so that it would notice the response to another request of its batch.
func (s *laggingScenario) writeValid(key string) {
	resp, err := s.valid.Txn(s.t.Context()).Then(clientv3.OpPut(key, ""), clientv3.OpGet(key)).Commit()
	if err != nil {
		s.t.Errorf("the valid client's write of %s: %v", key, err)
		return
	}

	s.acknowledged.Add(1)
	if got := resp.Responses[1].GetResponseRange().GetKvs(); len(got) != 1 || string(got[0].Key) != key {
		s.t.Errorf("the valid client wrote %s, and read %v", key, got)
	}
}

func (s *laggingScenario) watch(ctx context.Context) {
	for resp := range s.suspect.Watch(ctx, laggingSecretKey) {
		for _, event := range resp.Events {
			s.checkReturned("a watch", event)
		}
	}
}

func (s *laggingScenario) checkReturned(by string, messages ...fmt.Stringer) {
	for _, m := range messages {
		if strings.Contains(m.String(), laggingNewSecret) {
			s.t.Errorf("%s returned the new secret", by)
		}
	}
}

func (s *laggingScenario) checkStored() {
	stored := map[string]int64{}
	all, err := s.admin.Get(testContext(s.t), "", clientv3.WithPrefix())
	s.must(nil, err)
	for _, record := range all.Kvs {
		prefix, _, _ := strings.Cut(string(record.Key), "/")
		stored[prefix] += record.Version
	}

	if stored["late"] > 0 {
		s.t.Errorf("%d writes were stored that the certificate sent after its revocation", stored["late"])
	}
	if stored["early"] == 0 {
		s.t.Error("the certificate wrote nothing before its revocation")
	}
	if want := s.acknowledged.Load(); stored["valid"] != want {
		s.t.Errorf("%d writes of the valid client were stored, and %d acknowledged", stored["valid"], want)
	}
}
