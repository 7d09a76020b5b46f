package overload

import (
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/test/testproc"
)

const leaseTTL = 10 // seconds

// statusTimeout is generous. The loads run in the same process as the probes, and the
// start of a round can delay that process by seconds.
const statusTimeout = leaseTTL * time.Second

// witness is the well-behaved user and the administrator of one member. Both connect before the loads begin.
type witness struct {
	cluster *cluster
	member  int
	client  *clientv3.Client
	lease   clientv3.LeaseID

	heldBefore map[string]float64 // see heldMemory

	leaseLost  atomic.Bool
	events     sync.Map     // the revisions that the watch has received
	revision   atomic.Int64 // of the last event
	outOfOrder atomic.Int64 // events that were repeated or out of order

	stop                     func()
	status, liveness, health Count // valid after stop
}

func startWitness(c *cluster, member int) *witness {
	w := &witness{cluster: c, member: member, client: c.connect(witnessUser, member)}
	ctx, cancel := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	w.stop = func() {
		cancel()
		running.Wait()
	}
	c.t.Cleanup(w.stop)

	lease, err := w.client.Grant(ctx, leaseTTL)
	c.must(lease, err)
	w.lease = lease.ID
	w.revision.Store(lease.Revision)
	renewals, err := w.client.KeepAlive(ctx, lease.ID)
	c.must(renewals, err)
	c.must(nil, c.retry(func(context.Context) (err error) {
		w.heldBefore, err = c.heldMemory(member)
		return err
	}))

	running.Go(func() { w.keepLeaseAlive(ctx, renewals) })
	running.Go(func() { w.watch(ctx) })
	running.Go(func() { w.status = w.probe(ctx, "status", w.requestStatus) })
	running.Go(func() { w.health = w.probe(ctx, "health check", w.requestHealth) })
	running.Go(func() { w.liveness = w.probe(ctx, "liveness check", w.requestLiveness) })
	return w
}

func (w *witness) logf(format string, args ...any) {
	w.cluster.t.Logf("%s m%d: %s", time.Now().Format(time.TimeOnly), w.member+1, fmt.Sprintf(format, args...))
}

// keepLeaseAlive gives the lease up when etcd's client does, as a session or a lock would.
func (w *witness) keepLeaseAlive(ctx context.Context, renewals <-chan *clientv3.LeaseKeepAliveResponse) {
	count := 0
	for range renewals {
		count++
	}
	if ctx.Err() == nil {
		w.leaseLost.Store(true)
		w.logf("the lease was lost after %d renewals", count)
	}
}

func (w *witness) watch(ctx context.Context) {
	from := clientv3.WithRev(w.revision.Load() + 1)
	for resp := range w.client.Watch(ctx, testproc.KeyPrefix, clientv3.WithPrefix(), from) {
		if resp.Err() != nil && ctx.Err() == nil {
			w.logf("the watch was canceled: %v", resp.Err())
		}
		for _, event := range resp.Events {
			revision := event.Kv.ModRevision
			w.events.Store(revision, true)
			if w.revision.Swap(revision) >= revision {
				w.outOfOrder.Add(1)
			}
		}
	}
	w.revision.Store(math.MaxInt64) // a canceled watch must not hold up compaction
}

// probe makes a request twice a second. It logs the first of consecutive failures.
func (w *witness) probe(ctx context.Context, what string, request func() error) (count Count) {
	var previous error
	for range wait.Every(ctx, 500*time.Millisecond) {
		err := request()
		count.record(err == nil)
		if err != nil && previous == nil {
			w.logf("the %s failed: %v", what, err)
		}
		previous = err
	}
	return count
}

// statusOf uses the client's own connection, whereas its method Status would open another.
func statusOf(ctx context.Context, admin *clientv3.Client) (*pb.StatusResponse, error) {
	return pb.NewMaintenanceClient(admin.ActiveConnection()).Status(ctx, &pb.StatusRequest{})
}

// requestStatus makes the requests of the commands "endpoint status" and "status".
func (w *witness) requestStatus() error {
	ctx, cancel := context.WithTimeout(w.cluster.t.Context(), statusTimeout)
	defer cancel()
	admin := w.cluster.admins[w.member]
	_, err := statusOf(ctx, admin)
	if err == nil && !w.cluster.Etcd {
		_, err = conclavepb.NewOverviewClient(admin.ActiveConnection()).Show(ctx, &conclavepb.OverviewRequest{})
	}
	return err
}

// requestHealth opens a new connection, as the kubelet does.
func (w *witness) requestHealth() error {
	_, _, err := w.cluster.Members[w.member].Get("/health", requestTimeout)
	return err
}

// requestLiveness fails after three failures in a row, as a kubelet's probe does by default. One slow write
// to the disk is enough for a single failure.
func (w *witness) requestLiveness() (err error) {
	for range 3 {
		if _, _, err = w.cluster.Members[w.member].Get("/livez", requestTimeout); err == nil {
			break
		}
		wait.For(w.cluster.t.Context(), time.Second)
	}
	return err
}
