//go:build interop

package cluster_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

var (
	followKeys   = flag.Int("followkeys", 3000, "how many keys TestFollow copies from a running etcd")
	followRounds = flag.Int("followrounds", 1, "how often TestFollow kills the source, a member and the replicator")
)

// TTLs, in seconds.
const (
	shortLeaseTTL = 2 // expires during the test
	sessionTTL    = 600
	longLeaseTTL  = 700
)

// The times after its start within which a process is killed.
const (
	copyKillWindow    = 700 * time.Millisecond // the replicator, while it copies a snapshot
	cutOverKillWindow = 400 * time.Millisecond
)

// A migration consists of a source etcd under load, a new cluster, and the replicator between them.
type migration struct {
	t              *testing.T
	source, target *group
	replicator     *process
	load           *followLoad
	random         *rand.Rand // chooses when processes are killed
}

func newMigration(t *testing.T, sources int) *migration {
	m := &migration{t: t, source: newGroup(t, sources, false), target: newGroup(t, 3, false), random: seededRand(t)}
	m.source.Program = toolPath(t, "etcd")
	for _, s := range m.source.Members {
		s.Launch()
	}
	for _, n := range m.target.Members {
		m.launch(n)
	}
	m.source.AwaitReady()
	m.target.AwaitReady()
	return m
}

// launch starts a member with a short log, so that it needs a snapshot after a brief downtime.
func (m *migration) launch(n *member) {
	n.Launch("--snapshot-count", "100", "--snapshot-catchup-entries", "20")
}

func endpointsOf(g *group) string {
	var all []string
	for _, m := range g.Members {
		all = append(all, m.ClientURL())
	}
	return strings.Join(all, ",")
}

func (m *migration) argv(more ...string) []string {
	argv := append([]string{conclave, "--endpoints", endpointsOf(m.target), "follow"}, more...)
	return append(argv, endpointsOf(m.source))
}

func (m *migration) startReplicator() {
	m.replicator = launch(m.t, "follow", m.target.Dir, m.argv()...)
}

// awaitCaughtUp waits until the new cluster has caught up with the source.
func (m *migration) awaitCaughtUp() {
	m.t.Helper()
	source := m.source.Client()
	clients := []*clientv3.Client{m.target.Members[0].Client(), m.target.Members[1].Client(), m.target.Members[2].Client()}

	var want int64
	testkit.UntilNoError(m.t, time.Minute, "the source's revision", func() error {
		got, err := source.Get(serveContext(m.t), "x")
		if err == nil {
			want = got.Header.Revision
		}
		return err
	})

	testkit.UntilNoError(m.t, 2*time.Minute, "the new cluster to have it", func() error {
		for i, c := range clients {
			got, err := c.Get(serveContext(m.t), "x", clientv3.WithSerializable())
			if err != nil {
				return err
			}
			if got.Header.Revision < want {
				return fmt.Errorf("%s has revision %d of %d", m.target.Members[i].Name, got.Header.Revision, want)
			}
		}
		return nil
	})
}

func serveContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), serveTimeout)
	t.Cleanup(cancel)
	return ctx
}

// A followLoad sends all kinds of writes to the source.
type followLoad struct {
	client     *clientv3.Client
	stop       context.CancelFunc
	acked      chan int64         // receives the last acknowledged revision when the load stops
	longLeases []clientv3.LeaseID // unexpired leases; read only after the load stops

	grantMu       sync.Mutex // held while a short lease is granted
	noShortLeases bool
}

// drainShortLeases waits until the source has no short lease left. One that expired after the cut-over
// would change only the new cluster.
func (l *followLoad) drainShortLeases(t *testing.T) {
	l.grantMu.Lock()
	l.noShortLeases = true
	l.grantMu.Unlock()
	testkit.UntilNoError(t, time.Minute, "the short leases to expire", func() error {
		all, err := l.client.Leases(serveContext(t))
		if err != nil {
			return err
		}
		for _, lease := range all.Leases {
			if ttl, err := l.client.TimeToLive(serveContext(t), lease.ID); err != nil || ttl.GrantedTTL < sessionTTL {
				return errors.Join(fmt.Errorf("lease %x is left", lease.ID), err)
			}
		}
		return nil
	})
}

func (m *migration) startLoad() {
	ctx, cancel := context.WithCancel(m.t.Context())
	m.load = &followLoad{client: m.source.Client(), stop: cancel, acked: make(chan int64, 1)}
	go func() { m.load.acked <- m.load.run(ctx) }()
	m.t.Cleanup(cancel)
}

// run sends random requests until ctx is canceled, and returns the highest acknowledged revision.
func (l *followLoad) run(ctx context.Context) (acked int64) {
	rng := rand.New(rand.NewPCG(1, 2))
	lease := clientv3.LeaseID(0)
	for ctx.Err() == nil {
		reqCtx, cancel := context.WithTimeout(ctx, 2*time.Second)
		key := func() string { return fmt.Sprintf("busy/%02d", rng.IntN(60)) }
		var header *pb.ResponseHeader

		switch n := rng.IntN(100); {
		case n < 3: // a short lease, which expires during replication
			l.grantMu.Lock()
			if !l.noShortLeases {
				if r, err := l.client.Grant(reqCtx, shortLeaseTTL); err == nil {
					lease = r.ID
				}
			}
			l.grantMu.Unlock()
		case n < 4:
			if r, err := l.client.Grant(reqCtx, longLeaseTTL); err == nil {
				l.longLeases = append(l.longLeases, r.ID)
			}
		case n < 10:
			if r, err := l.client.Put(reqCtx, key(), "leased", clientv3.WithLease(lease)); err == nil {
				header = r.Header
			}
		case n < 30:
			if r, err := l.client.Delete(reqCtx, key()); err == nil {
				header = r.Header
			}
		case n < 45:
			a := key()
			b := key() + "/second"
			r, err := l.client.Txn(reqCtx).If(clientv3.Compare(clientv3.Version(a), ">", 0)).Then(clientv3.OpDelete(a), clientv3.OpPut(b, "1")).
				Else(clientv3.OpPut(a, "2"), clientv3.OpDelete("busy/1", clientv3.WithRange("busy/2"))).Commit()
			if err == nil {
				header = r.Header
			}
		case n < 47 && acked > 1000:
			_, _ = l.client.Compact(reqCtx, acked-900-int64(rng.IntN(50))) // may be compacted already
		default:
			if r, err := l.client.Put(reqCtx, key(), strings.Repeat("v", rng.IntN(300))); err == nil {
				header = r.Header
			}
		}

		cancel()
		if header != nil {
			acked = max(acked, header.Revision)
		}
	}
	return acked
}

// fill writes many keys, and deletes a few of them again.
func (m *migration) fill(keys int) {
	client := m.source.Client()
	for from := 0; from < keys; from += 100 {
		var ops []clientv3.Op
		for i := from; i < min(from+100, keys); i++ {
			ops = append(ops, clientv3.OpPut(fmt.Sprintf("many/%07d", i), fmt.Sprint("value of ", i)))
		}
		if _, err := client.Txn(serveContext(m.t)).Then(ops...).Commit(); err != nil {
			m.t.Fatal(err)
		}
	}
	if _, err := client.Delete(serveContext(m.t), "many/00000", clientv3.WithPrefix()); err != nil {
		m.t.Fatal(err)
	}
}

// writeLargeRevision writes a revision that is too large for one log entry, out of keys with long names.
func (m *migration) writeLargeRevision() {
	client := m.source.Client()
	name := "large/" + strings.Repeat("x", 1000)
	for from := 0; from < 3000; from += 100 {
		var ops []clientv3.Op
		for i := range 100 {
			ops = append(ops, clientv3.OpPut(fmt.Sprint(name, from+i), ""))
		}
		if _, err := client.Txn(serveContext(m.t)).Then(ops...).Commit(); err != nil {
			m.t.Fatal(err)
		}
	}
	if r, err := client.Delete(serveContext(m.t), "large/", clientv3.WithPrefix()); err != nil || r.Deleted != 3000 {
		m.t.Fatal(r, err)
	}
}

// wantSameData compares all keys and the hash of all history with the source's.
func (m *migration) wantSameData(phase string) {
	m.t.Helper()
	source := m.source.Members[0]
	sourceClient := source.Client()
	want, err := sourceClient.Get(serveContext(m.t), "\x00", clientv3.WithFromKey())
	if err != nil {
		m.t.Fatal(err)
	}
	sourceHash, err := sourceClient.HashKV(serveContext(m.t), source.ClientURL(), 0)
	if err != nil {
		m.t.Fatal(err)
	}

	for _, n := range m.target.Members {
		targetClient := n.Client()
		got, err := targetClient.Get(serveContext(m.t), "\x00", clientv3.WithFromKey())
		if err != nil {
			m.t.Fatal(err)
		}
		if got.Header.Revision != want.Header.Revision || len(got.Kvs) != len(want.Kvs) {
			m.t.Errorf("%s: %s has %d keys at revision %d, the source %d at %d", phase, n.Name, len(got.Kvs), got.Header.Revision, len(want.Kvs), want.Header.Revision)
			continue
		}
		for i := range want.Kvs {
			if !proto.Equal(got.Kvs[i], want.Kvs[i]) {
				m.t.Errorf("%s: %s has %v, the source %v", phase, n.Name, got.Kvs[i], want.Kvs[i])
				break
			}
		}

		targetHash, err := targetClient.HashKV(serveContext(m.t), n.ClientURL(), 0)
		if err != nil {
			m.t.Fatal(err)
		}
		if targetHash.CompactRevision == sourceHash.CompactRevision && targetHash.Hash != sourceHash.Hash {
			m.t.Errorf("%s: the hash of %s is %d, that of the source %d", phase, n.Name, targetHash.Hash, sourceHash.Hash)
		}
		if targetHash.CompactRevision != sourceHash.CompactRevision {
			m.t.Errorf("%s: %s is compacted to %d, the source to %d", phase, n.Name, targetHash.CompactRevision, sourceHash.CompactRevision)
		}
	}
}

// addUserAndRoles gives the source an access configuration to copy.
func (m *migration) addUserAndRoles() {
	m.t.Helper()
	for _, args := range [][]string{{"user", "add", "root:right"}, {"user", "grant-role", "root", "root"}, {"role", "add", "some"}} {
		out, err := m.source.Members[0].Ctl(toolPath(m.t, "etcdctl"), args...)
		if err != nil && !strings.Contains(out, "not found") {
			m.t.Fatal(out, err)
		}
	}
}

// A sourceSession is a lease with a key, which the source has granted before the migration.
type sourceSession struct {
	lease   clientv3.LeaseID
	granted time.Time
}

func (m *migration) openSession() sourceSession {
	m.t.Helper()
	client := m.source.Client()
	lease, err := client.Grant(serveContext(m.t), sessionTTL)
	testkit.Must(m.t, err)
	granted := time.Now()

	_, err = client.Put(serveContext(m.t), "session", "1", clientv3.WithLease(lease.ID))
	testkit.Must(m.t, err)
	return sourceSession{lease: lease.ID, granted: granted}
}

// killWithin kills a process at a random time, so that different runs interrupt different steps.
func (m *migration) killWithin(p *process, limit time.Duration) {
	time.Sleep(time.Duration(m.random.Int64N(int64(limit))))
	p.Kill()
}

// compactUnseenWrites changes keys of the source and compacts its history, so that only a new snapshot has
// the changes. The replicator must not be running.
func (m *migration) compactUnseenWrites(round int) {
	m.t.Helper()
	client := m.source.Client()
	deleted, err := client.Delete(serveContext(m.t), fmt.Sprintf("many/%04d", round+1), clientv3.WithPrefix())
	testkit.Must(m.t, err)
	_, err = client.Put(serveContext(m.t), fmt.Sprintf("many/%07d", (round+1)*1000), "again")
	testkit.Must(m.t, err)

	_, err = client.Compact(serveContext(m.t), deleted.Header.Revision+1)
	if err != nil && !errors.Is(err, rpctypes.ErrCompacted) { // the load compacts too
		m.t.Fatal(err)
	}
}

// killProcesses kills the replicator, a new member and a member of the source, and waits until the new
// cluster has caught up again.
func (m *migration) killProcesses(round int) {
	m.replicator.Kill()
	m.compactUnseenWrites(round)

	downMember := m.target.Members[round%len(m.target.Members)]
	downMember.Proc.Kill()
	m.startReplicator()
	m.killWithin(m.replicator, copyKillWindow)
	m.startReplicator()

	sourceMember := m.source.Members[round%len(m.source.Members)]
	sourceMember.Proc.Kill()
	sourceMember.Launch()
	m.launch(downMember)
	downMember.Proc.AwaitOutput(serveTimeout, "ready to serve client requests")
	m.awaitCaughtUp()
}

func (m *migration) wantCutOverRefusedUnderLoad() {
	m.t.Helper()
	out, err := tryRun(m.target.Dir, "", m.argv("--cut-over")...)
	if err == nil || !strings.Contains(out, "other clients") {
		m.t.Fatalf("the cut-over was not refused although a client writes to the source: %s", out)
	}
}

// forceCutOver kills a forced cut-over, and completes it with another one. The replicator must then exit.
func (m *migration) forceCutOver() {
	m.t.Helper()
	argv := m.argv("--cut-over", "--force")
	interrupted := launch(m.t, "cut-over", m.target.Dir, argv...)
	m.killWithin(interrupted, cutOverKillWindow)

	out := testproc.Retry(m.t, m.target.Dir, "", argv...) // a gap may have to be closed first
	wantContains(m.t, "the cut-over", out, "Cutover complete", "alarm disarm")
	if code := m.replicator.AwaitExit(serveTimeout); code != 0 {
		m.t.Errorf("the replicator exited with %d", code)
	}
}

// stopLoad returns the highest revision that the source has acknowledged to the load.
func (m *migration) stopLoad() int64 {
	m.load.stop()
	return <-m.load.acked
}

// wantLongLeases checks that the new cluster has the long leases of the stopped load.
func (m *migration) wantLongLeases() {
	m.t.Helper()
	const minTTL = longLeaseTTL - 100 // allows for the time since the cut-over

	client := m.target.Members[2].Client()
	for _, id := range m.load.longLeases {
		ttl, err := client.TimeToLive(serveContext(m.t), id)
		if err != nil || ttl.GrantedTTL != longLeaseTTL || ttl.TTL < minTTL {
			m.t.Errorf("one of %d leases that were granted for %d s: %v, %v", len(m.load.longLeases), longLeaseTTL, ttl, err)
			return
		}
	}
}

// wantFullTTL checks that the TTL of a session started again at the cut-over.
func (m *migration) wantFullTTL(s sourceSession, cutOver time.Time) {
	m.t.Helper()
	if age := time.Since(s.granted); age < time.Second {
		m.t.Errorf("the lease is only %v old, so its TTL shows nothing", age)
	}

	ttl, err := m.target.Members[0].Client().TimeToLive(serveContext(m.t), s.lease)
	testkit.Must(m.t, err)
	maxElapsed := int64(time.Since(cutOver).Seconds()) + 2 // both times are rounded down to seconds
	if ttl.GrantedTTL != sessionTTL || ttl.TTL < sessionTTL-maxElapsed {
		m.t.Errorf("the lease has %d of %d s, want at least %d of %d", ttl.TTL, ttl.GrantedTTL, sessionTTL-maxElapsed, sessionTTL)
	}
}

func (m *migration) restartTarget() {
	for _, n := range m.target.Members {
		n.Proc.Kill()
		m.launch(n)
	}
	m.target.AwaitReady()
}

// wantWriteAfter checks that the new cluster accepts a write, at a revision above acked.
func (m *migration) wantWriteAfter(acked int64) {
	m.t.Helper()
	got, err := m.target.Members[1].Client().Put(serveContext(m.t), "here", "1")
	if err != nil || got.Header.Revision <= acked {
		m.t.Errorf("a write to the new cluster: %v, %v, after %d was acknowledged", got, err, acked)
	}
}

// A new cluster follows an etcd under writes, while processes of both are killed, and then
// takes its place. Nothing is missing or duplicated, and leases have their full TTL.
func TestFollow_liveEtcd(t *testing.T) {
	t.Parallel()
	sources := 1
	if *followRounds > 1 {
		sources = 3
	}

	m := newMigration(t, sources)
	m.fill(*followKeys)
	m.addUserAndRoles()
	session := m.openSession()

	m.startLoad()
	m.startReplicator()
	m.replicator.AwaitOutput(time.Minute, "Caught up with the source")
	m.writeLargeRevision()
	m.awaitCaughtUp()
	for round := range *followRounds {
		m.killProcesses(round)
	}

	m.load.drainShortLeases(t)
	m.wantCutOverRefusedUnderLoad()
	cutOver := time.Now()
	m.forceCutOver()
	acked := m.stopLoad()

	m.wantSameData("after the cut-over")
	m.wantLongLeases()
	m.wantFullTTL(session, cutOver)

	m.restartTarget()
	m.wantSameData("after a restart of all")
	m.wantWriteAfter(acked)
}
