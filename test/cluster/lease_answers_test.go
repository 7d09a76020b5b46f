//go:build interop

package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// A leaseTranscript records lease requests and responses as text, without server-chosen IDs and elapsed times.
type leaseTranscript struct {
	t      *testing.T
	ctx    context.Context
	c      pb.LeaseClient
	kv     pb.KVClient
	alarms pb.MaintenanceClient
	lines  []string
}

func newLeaseTranscript(t *testing.T, client *clientv3.Client) *leaseTranscript {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	conn := client.ActiveConnection()
	return &leaseTranscript{t: t, ctx: ctx, c: pb.NewLeaseClient(conn), kv: pb.NewKVClient(conn), alarms: pb.NewMaintenanceClient(conn)}
}

// record records a request with its formatted response, or with its gRPC status if it failed.
func (l *leaseTranscript) record(request string, err error, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if err != nil {
		s := grpcstatus.Convert(err)
		text = fmt.Sprintf("%v %q", s.Code(), s.Message())
	}
	l.lines = append(l.lines, request+": "+text)
}

func (l *leaseTranscript) grant(id, ttl int64) int64 {
	r, err := l.c.LeaseGrant(l.ctx, &pb.LeaseGrantRequest{ID: id, TTL: ttl})
	grantedID := fmt.Sprint(r.GetID())
	if id == 0 && r.GetID() > 0 {
		grantedID = "positive"
	}
	l.record(fmt.Sprintf("grant %d for %d", id, ttl), err, "id %s, TTL %d, revision %d, %q", grantedID, r.GetTTL(), r.GetHeader().GetRevision(), r.GetError())
	return r.GetID()
}

func (l *leaseTranscript) revoke(id int64) {
	r, err := l.c.LeaseRevoke(l.ctx, &pb.LeaseRevokeRequest{ID: id})
	l.record(fmt.Sprintf("revoke %d", id), err, "revision %d", r.GetHeader().GetRevision())
}

// timeToLive records the remaining TTL and the keys of a lease. It hides up to 30 s of elapsed time, which varies between runs.
func (l *leaseTranscript) timeToLive(label string, id int64) {
	r, err := l.c.LeaseTimeToLive(l.ctx, &pb.LeaseTimeToLiveRequest{ID: id, Keys: true})
	slices.SortFunc(r.GetKeys(), bytes.Compare) // etcd returns them in any order
	left := fmt.Sprint(r.GetTTL())
	if elapsed := r.GetGrantedTTL() - r.GetTTL(); elapsed >= 0 && elapsed < 30 && r.GetTTL() > 0 {
		left = "most of it"
	}
	l.record("time to live of "+label, err, "%s of %d, keys %q, same id %t", left, r.GetGrantedTTL(), r.GetKeys(), r.GetID() == id)
}

// renew renews leases on one stream, and then closes it.
func (l *leaseTranscript) renew(ids ...int64) {
	l.t.Helper()
	stream, err := l.c.LeaseKeepAlive(l.ctx)
	if err != nil {
		l.t.Fatal(err)
	}
	for _, id := range ids {
		if err := stream.Send(&pb.LeaseKeepAliveRequest{ID: id}); err != nil {
			l.t.Fatal(err)
		}
		r, err := stream.Recv()
		l.record(fmt.Sprintf("renew %d", id), err, "id %d, TTL %d, revision %d", r.GetID(), r.GetTTL(), r.GetHeader().GetRevision())
	}
	if err := stream.CloseSend(); err != nil {
		l.t.Fatal(err)
	}
	_, err = stream.Recv()
	l.lines = append(l.lines, fmt.Sprint("after the client's end: ", errors.Is(err, io.EOF)))
}

func (l *leaseTranscript) put(key string, lease int64) error {
	r, err := l.kv.Put(l.ctx, &pb.PutRequest{Key: []byte(key), Lease: lease})
	l.record("put under a lease", err, "revision %d", r.GetHeader().GetRevision())
	return err
}

// putExpiring puts a key under a new lease of 2 s, and returns the lease. On a slow machine the lease can expire
// before the put. Such an attempt changes no revision, so it is discarded and repeated.
func (l *leaseTranscript) putExpiring(key string) int64 {
	for recorded := len(l.lines); ; l.lines = l.lines[:recorded] {
		began := time.Now()
		id := l.grant(0, 2)
		if err := l.put(key, id); !errors.Is(err, rpctypes.ErrGRPCLeaseNotFound) || time.Since(began) < 2*time.Second {
			return id
		}
	}
}

func (l *leaseTranscript) count() int {
	l.t.Helper()
	r, err := l.c.LeaseLeases(l.ctx, &pb.LeaseLeasesRequest{})
	if err != nil {
		l.t.Fatal(err)
	}
	return len(r.Leases)
}

// run sends a mix of valid and invalid requests, and returns the transcript.
func (l *leaseTranscript) run() []string {
	l.t.Helper()
	for _, ttl := range []int64{-1, 0, 1, 2, 3, math.MinInt64, 9_000_000_000, 9_000_000_001, math.MaxInt64} {
		l.grant(0, ttl)
	}
	for _, id := range []int64{7, 7, -7, -7, math.MinInt64, math.MaxInt64, 0x7000000000000000} {
		l.grant(id, 100)
	}

	l.put("b", 7)
	l.put("a", 7)
	l.put("c", -7)
	l.put("d", 12345)
	for _, id := range []int64{7, -7, 12345, 0, -1, math.MinInt64} {
		l.timeToLive(fmt.Sprint(id), id)
	}
	l.renew(7, -7, 12345, 0, -1, 7, math.MaxInt64)

	for _, id := range []int64{0, -1, 12345, 7, 7, -7} {
		l.revoke(id)
	}
	l.renew(7)
	l.timeToLive("one revoked", 7)

	// The next lease and those with a TTL of up to 3 s expire, which leaves the four long ones that were not revoked.
	const lasting = 4
	short := l.putExpiring("e")
	testkit.UntilNoError(l.t, time.Minute, "leases to expire", func() error {
		if n := l.count(); n > lasting {
			return fmt.Errorf("%d leases", n)
		}
		return nil
	})

	l.timeToLive("one expired", short)
	l.lines = append(l.lines, fmt.Sprint(l.count(), " leases"))
	l.put("f", short)
	r, err := l.kv.Range(l.ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	l.record("all keys", err, "%v", r.GetKvs())
	return l.lines
}

// Leases with all kinds of IDs and TTLs are granted, refused, renewed, revoked and expired as in etcd.
func TestLease_answersAsEtcd(t *testing.T) {
	t.Parallel()
	s, _, etcdServer, _ := startBesideEtcd(t)
	var got, want []string
	done := make(chan struct{})
	conclaveRun := newLeaseTranscript(t, s.Client())
	etcdRun := newLeaseTranscript(t, etcdServer.Client())
	go func() {
		defer close(done)
		want = etcdRun.run()
	}()
	got = conclaveRun.run()
	<-done
	compareTranscripts(t, got, want)
}

// During a CORRUPT alarm raised by a user, leases can be renewed, but they cannot be granted or revoked and do not
// expire.
func TestLease_corruptAlarmAsEtcd(t *testing.T) {
	t.Parallel()
	for _, ttl := range []int64{2, 6, 20} {
		s, _, etcdServer, _ := startBesideEtcd(t)
		got := newLeaseTranscript(t, s.Client())
		want := newLeaseTranscript(t, etcdServer.Client())
		if got.underCorruptAlarm(ttl) && want.underCorruptAlarm(ttl) {
			compareTranscripts(t, got.lines, want.lines)
			return
		}
		t.Logf("a lease of %d s may have expired before the alarm was raised", ttl)
	}
	t.Fatal("the alarm was never raised in time")
}

// underCorruptAlarm lets the TTL of a lease pass during an alarm. It returns false if the machine was too
// slow to raise the alarm within that TTL.
func (l *leaseTranscript) underCorruptAlarm(ttl int64) bool {
	set := func(action pb.AlarmRequest_AlarmAction) {
		l.t.Helper()
		if _, err := l.alarms.Alarm(l.ctx, &pb.AlarmRequest{Action: action, Alarm: pb.AlarmType_CORRUPT, MemberID: 1}); err != nil {
			l.t.Fatal(err)
		}
	}

	l.grant(7, 1000)
	began := time.Now()
	l.grant(8, ttl)
	l.put("k", 8)
	set(pb.AlarmRequest_ACTIVATE)
	if time.Since(began) >= time.Duration(ttl)*time.Second {
		return false
	}

	l.grant(9, 1000)
	l.revoke(7)
	l.renew(7)
	testkit.UntilNoError(l.t, serveTimeout, "a lease to expire", func() error {
		r, err := l.c.LeaseTimeToLive(l.ctx, &pb.LeaseTimeToLiveRequest{ID: 8})
		if err == nil && r.TTL > 0 {
			err = fmt.Errorf("the lease has %d s left", r.TTL)
		}
		return err
	})
	l.lines = append(l.lines, fmt.Sprint(l.count(), " leases"))

	set(pb.AlarmRequest_DEACTIVATE)
	testkit.UntilNoError(l.t, serveTimeout, "the lease to expire", func() error {
		if n := l.count(); n > 1 {
			return fmt.Errorf("%d leases", n)
		}
		return nil
	})
	l.put("k", 8)
	l.revoke(7)
	return true
}

func compareTranscripts(t *testing.T, got, want []string) {
	t.Helper()
	if len(got) != len(want) {
		t.Errorf("got %d responses from conclave, %d from etcd", len(got), len(want))
	}
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Errorf("conclave: %s\netcd:     %s", got[i], want[i])
		}
	}
	t.Logf("both responded with\n%s", strings.Join(got, "\n"))
}

// A member without a quorum fails lease requests with the same codes and messages as etcd.
func TestLease_withoutMajorityAsEtcd(t *testing.T) {
	t.Parallel()
	var transcripts [2][]string
	for i, program := range []string{conclave, toolPath(t, "etcd")} {
		g := newGroup(t, 3, false)
		g.Program = program
		g.Launch()
		g.AwaitReady()

		l := newLeaseTranscript(t, g.Members[0].Client())
		l.grant(7, 1000)
		g.Members[1].Proc.Kill()
		g.Members[2].Proc.Kill()

		// The responses are unpredictable until the member notices that it has no leader.
		client := g.Members[0].Client()
		testkit.UntilNoError(t, serveTimeout, "the member to be without leader", func() error {
			st, err := client.Status(l.ctx, g.Members[0].ClientURL())
			if err == nil && st.Leader != 0 {
				err = errors.New("the member still has a leader")
			}
			return err
		})

		l.timeToLive("7", 7)
		l.renewOnce(7)
		l.lines = append(l.lines, fmt.Sprint(l.count(), " leases"))
		transcripts[i] = l.lines
	}

	compareTranscripts(t, transcripts[0], transcripts[1])
}

func (l *leaseTranscript) renewOnce(id int64) {
	l.t.Helper()
	stream, err := l.c.LeaseKeepAlive(l.ctx)
	if err == nil {
		err = stream.Send(&pb.LeaseKeepAliveRequest{ID: id})
	}
	if err != nil {
		l.t.Fatal(err)
	}
	_, err = stream.Recv()
	l.record("renew without a leader", err, "")
}
