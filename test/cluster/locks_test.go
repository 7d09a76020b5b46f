//go:build interop

package cluster_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/lockpb"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// A lockTranscript records one server's responses to lock and election requests, as text that can be compared between
// servers.
type lockTranscript struct {
	t          *testing.T
	ctx        context.Context
	url        string
	client     *clientv3.Client
	locks      lockpb.LockClient
	elections  lockpb.ElectionClient
	transcript strings.Builder
}

func newLockTranscript(t *testing.T, m *member) *lockTranscript {
	t.Helper()
	client := m.Client()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute) // includes the wait for the other server's requests
	t.Cleanup(cancel)
	conn := client.ActiveConnection()
	return &lockTranscript{
		t: t, ctx: ctx, url: m.ClientURL(), client: client,
		locks: lockpb.NewLockClient(conn), elections: lockpb.NewElectionClient(conn),
	}
}

// lease grants a lease with a fixed ID, so that keys have the same names on both servers.
func (k *lockTranscript) lease(id int64) {
	k.t.Helper()
	_, err := pb.NewLeaseClient(k.client.ActiveConnection()).LeaseGrant(k.ctx, &pb.LeaseGrantRequest{ID: id, TTL: 600})
	if err != nil {
		k.t.Fatal(err)
	}
}

// record records a response.
func (k *lockTranscript) record(request string, resp proto.Message, err error) {
	k.t.Helper()
	fmt.Fprintf(&k.transcript, "%s: %s\n", request, formatResponse(k.t, resp, err))
}

// formatResponse formats an error's code, message and details, or a response without the IDs and term in its header.
func formatResponse(t *testing.T, resp proto.Message, err error) string {
	t.Helper()
	if err != nil {
		s := grpcstatus.Convert(err)
		if s.Code() == codes.Canceled || s.Code() == codes.DeadlineExceeded {
			return s.Code().String() // the message comes from the client, not the server
		}
		return fmt.Sprintf("%v %q %v", s.Code(), s.Message(), s.Details())
	}

	if h, ok := resp.(interface{ GetHeader() *pb.ResponseHeader }); ok && h.GetHeader() != nil {
		header := h.GetHeader()
		if header.ClusterId == 0 || header.MemberId == 0 || header.RaftTerm == 0 {
			t.Errorf("an incomplete header: %v", header)
		}
		header.ClusterId = 0
		header.MemberId = 0
		header.RaftTerm = 0
	}

	text, err := protojson.Marshal(resp)
	if err != nil {
		t.Fatal(err)
	}
	var compact bytes.Buffer
	if err := json.Compact(&compact, text); err != nil {
		t.Fatal(err)
	}
	return compact.String()
}

func (k *lockTranscript) lock(name string, lease int64) *lockpb.LockResponse {
	k.t.Helper()
	resp, err := k.locks.Lock(k.ctx, &lockpb.LockRequest{Name: []byte(name), Lease: lease})
	k.record(fmt.Sprintf("lock %.20q %d", name, lease), resp, err)
	return resp
}

func (k *lockTranscript) unlock(key string) {
	k.t.Helper()
	resp, err := k.locks.Unlock(k.ctx, &lockpb.UnlockRequest{Key: []byte(key)})
	k.record(fmt.Sprintf("unlock %q", key), resp, err)
}

func (k *lockTranscript) leader(name string) {
	k.t.Helper()
	resp, err := k.elections.Leader(k.ctx, &lockpb.LeaderRequest{Name: []byte(name)})
	k.record(fmt.Sprintf("leader %q", name), resp, err)
}

func (k *lockTranscript) campaign(name string, lease int64, value string) *lockpb.LeaderKey {
	k.t.Helper()
	resp, err := k.elections.Campaign(k.ctx, &lockpb.CampaignRequest{Name: []byte(name), Lease: lease, Value: []byte(value)})
	k.record(fmt.Sprintf("campaign %q %d %.20q", name, lease, value), resp, err)
	return resp.GetLeader()
}

func (k *lockTranscript) proclaim(l *lockpb.LeaderKey, value string) {
	k.t.Helper()
	resp, err := k.elections.Proclaim(k.ctx, &lockpb.ProclaimRequest{Leader: l, Value: []byte(value)})
	k.record(fmt.Sprintf("proclaim %s %q", l.GetKey(), value), resp, err)
}

func (k *lockTranscript) resign(l *lockpb.LeaderKey) {
	k.t.Helper()
	resp, err := k.elections.Resign(k.ctx, &lockpb.ResignRequest{Leader: l})
	k.record(fmt.Sprintf("resign %s", l.GetKey()), resp, err)
}

// startCall starts a blocking call, and returns once its key is in the queue. The returned function records the
// response.
func (k *lockTranscript) startCall(ctx context.Context, request, key string, call func(context.Context) (proto.Message, error)) (recordResponse func()) {
	k.t.Helper()
	type answer struct {
		resp proto.Message
		err  error
	}
	out := make(chan answer, 1)
	go func() {
		resp, err := call(ctx)
		out <- answer{resp, err}
	}()
	k.await(key, 1)
	return func() {
		k.t.Helper()
		a := <-out
		k.record(request, a.resp, a.err)
	}
}

func (k *lockTranscript) startLock(ctx context.Context, name string, lease int64) func() {
	k.t.Helper()
	return k.startCall(ctx, fmt.Sprintf("waited for lock %q %d", name, lease), fmt.Sprintf("%s/%x", name, lease), func(ctx context.Context) (proto.Message, error) {
		return k.locks.Lock(ctx, &lockpb.LockRequest{Name: []byte(name), Lease: lease})
	})
}

func (k *lockTranscript) startCampaign(ctx context.Context, name string, lease int64, value string) func() {
	k.t.Helper()
	return k.startCall(ctx, fmt.Sprintf("waited to lead %q %d", name, lease), fmt.Sprintf("%s/%x", name, lease), func(ctx context.Context) (proto.Message, error) {
		return k.elections.Campaign(ctx, &lockpb.CampaignRequest{Name: []byte(name), Lease: lease, Value: []byte(value)})
	})
}

// await waits until the given number of keys have the prefix.
func (k *lockTranscript) await(prefix string, keys int64) {
	k.t.Helper()
	testkit.UntilNoError(k.t, serveTimeout, fmt.Sprintf("%d keys below %q", keys, prefix), func() error {
		resp, err := k.client.Get(k.ctx, prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err == nil && resp.Count != keys {
			err = fmt.Errorf("%d keys", resp.Count)
		}
		return err
	})
}

// keys records the keys under a prefix.
func (k *lockTranscript) keys(prefix string) {
	k.t.Helper()
	resp, err := k.client.Get(k.ctx, prefix, clientv3.WithPrefix())
	k.record("keys of "+prefix, (*pb.RangeResponse)(resp), err)
}

// curl posts JSON to the gateway.
func (k *lockTranscript) curl(path string, body any) map[string]any {
	k.t.Helper()
	text, err := json.Marshal(body)
	if err != nil {
		k.t.Fatal(err)
	}
	out, err := tryRun(k.t.TempDir(), "", requireProgram(k.t, "curl"), "-sS", "-m", "20", "-w", "%{http_code}", k.url+path, "-d", string(text))
	if err != nil {
		k.t.Fatal(err)
	}

	out = strings.ReplaceAll(out, "\u00a0", " ") // protobuf's error messages use either kind of space
	statusStart := len(out) - 3                  // curl appends the three-digit HTTP status
	var resp map[string]any
	if err := json.Unmarshal([]byte(out[:statusStart]), &resp); err != nil {
		k.t.Fatalf("%v: %s", err, out)
	}
	if header, ok := resp["header"].(map[string]any); ok {
		resp["header"] = header["revision"]
	}

	normalized, err := json.Marshal(resp)
	if err != nil {
		k.t.Fatal(err)
	}
	fmt.Fprintf(&k.transcript, "curl %s %s: %s %s\n", path, text, out[statusStart:], normalized)
	return resp
}

// compareLockTranscripts sends the same requests to both servers, and compares the responses.
func compareLockTranscripts(t *testing.T, ours, theirs *lockTranscript, play func(*lockTranscript)) {
	t.Helper()
	play(ours)
	play(theirs)
	got := strings.Split(ours.transcript.String(), "\n")
	want := strings.Split(theirs.transcript.String(), "\n")
	if len(got) != len(want) {
		t.Errorf("%d responses, want %d", len(got), len(want))
	}
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Errorf("conclave: %s\netcd:     %s", got[i], want[i])
		}
	}
	if testing.Verbose() {
		t.Log(theirs.transcript.String())
	}
}

// Over gRPC, the Lock and Election services respond to every call as etcd's do.
func TestLocks_answerAsEtcd(t *testing.T) {
	t.Parallel()
	s, _, etcdServer, _ := startBesideEtcd(t)
	compareLockTranscripts(t, newLockTranscript(t, s.member), newLockTranscript(t, etcdServer.member), func(k *lockTranscript) {
		for id := int64(1); id <= 30; id++ {
			k.lease(id)
		}
		playLocks(k)
		playElections(k)
		playRefusals(k)
	})
}

func playLocks(k *lockTranscript) {
	k.lock("a", 1)
	k.lock("a", 1) // the same lease counts as the same holder
	awaitSecond := k.startLock(k.ctx, "a", 2)
	awaitThird := k.startLock(k.ctx, "a", 3)
	k.keys("a/")
	k.unlock("a/1")
	awaitSecond()
	k.unlock("a/2")
	awaitThird()
	k.unlock("a/3")
	k.unlock("a/3") // gone already
	k.lock("", 1)
	k.unlock("/1")
	k.lock("n\x00\xff/", 4)
	k.keys("n")

	// A waiter in the middle of the queue cancels. Its key is deleted, and the lock does not change hands.
	k.lock("b", 5)
	ctx, cancel := context.WithCancel(k.ctx)
	awaitCanceled := k.startLock(ctx, "b", 6)
	awaitLast := k.startLock(k.ctx, "b", 7)
	cancel()
	awaitCanceled()
	k.await("b/", 2)
	k.unlock("b/5")
	awaitLast()

	// The same for a waiter that times out. The test must see its key before the deadline.
	ctx, cancel = context.WithTimeout(k.ctx, 5*time.Second)
	awaitCanceled = k.startLock(ctx, "b", 8)
	awaitCanceled()
	cancel()
	k.await("b/", 1)

	// A holder that revokes its lease, and a waiter whose lease ends.
	awaitNext := k.startLock(k.ctx, "b", 9)
	awaitRevoked := k.startLock(k.ctx, "b", 10)
	k.revoke(10)
	k.await("b/", 2)
	k.revoke(7)
	awaitNext()
	k.revoke(9)
	awaitRevoked()
	k.keys("b/")

	// A request without a lease is granted a new one.
	held := k.lockWithoutLease("c")
	ttl, err := k.client.TimeToLive(k.ctx, leaseOfKey(k.t, held))
	if err != nil || ttl.GrantedTTL != 60 || ttl.TTL < 50 {
		k.t.Errorf("lease of a lock without one: %+v, %v", ttl, err)
	}
}

// lockWithoutLease locks without a lease, and returns the key.
func (k *lockTranscript) lockWithoutLease(name string) string {
	k.t.Helper()
	resp, err := k.locks.Lock(k.ctx, &lockpb.LockRequest{Name: []byte(name)})
	if err != nil {
		k.t.Fatal(err)
	}
	key := string(resp.Key)
	resp.Key = []byte(name)
	k.record("lock without a lease", resp, nil)
	return key
}

func leaseOfKey(t *testing.T, key string) (id clientv3.LeaseID) {
	t.Helper()
	if _, err := fmt.Sscanf(key[strings.LastIndex(key, "/")+1:], "%x", (*int64)(&id)); err != nil {
		t.Fatal(err)
	}
	return id
}

func (k *lockTranscript) revoke(id int64) {
	k.t.Helper()
	if _, err := k.client.Revoke(k.ctx, clientv3.LeaseID(id)); err != nil {
		k.t.Fatal(err)
	}
}

func playElections(k *lockTranscript) {
	k.leader("e")
	leaderKey := k.campaign("e", 11, "one")
	k.leader("e")
	k.campaign("e", 11, "one")
	k.leader("e")
	k.campaign("e", 11, "two")
	k.leader("e")
	k.proclaim(leaderKey, "three")
	k.leader("e")

	awaitNext := k.startCampaign(k.ctx, "e", 12, "next")
	awaitDuplicate := k.startCampaign(k.ctx, "e", 12, "again") // the same candidate
	k.awaitValue("e/c", "again")
	k.leader("e")
	k.keys("e/")

	ctx, cancel := context.WithCancel(k.ctx)
	awaitCanceled := k.startCampaign(ctx, "e", 13, "gone")
	cancel()
	awaitCanceled()
	k.await("e/", 2)

	k.resign(leaderKey)
	awaitNext()
	awaitDuplicate()
	k.leader("e")
	k.resign(leaderKey) // no longer the leader
	k.proclaim(leaderKey, "not any more")
	k.keys("e/")

	// Invalid leader keys.
	k.proclaim(&lockpb.LeaderKey{Name: []byte("e"), Key: []byte("e/c"), Rev: 1, Lease: 12}, "x")
	k.proclaim(&lockpb.LeaderKey{Name: []byte("e"), Key: []byte("e/nonsense"), Rev: 1, Lease: 12}, "x")
	k.proclaim(&lockpb.LeaderKey{}, "x")
	k.proclaim(nil, "x")
	k.resign(&lockpb.LeaderKey{Name: []byte("e"), Key: []byte("e/c"), Rev: 1, Lease: 12})
	k.resign(&lockpb.LeaderKey{Name: []byte("e"), Key: []byte("e/nonsense")})
	k.resign(&lockpb.LeaderKey{})
	k.resign(nil)
	k.leader("e")
	k.leader("")

	badLease := k.campaign("f", 14, "")
	badLease.Lease = 999 // no such lease
	k.proclaim(badLease, "x")
	k.resign(badLease)
	k.leader("f")

	k.observe()
}

func (k *lockTranscript) awaitValue(key, value string) {
	k.t.Helper()
	testkit.UntilNoError(k.t, serveTimeout, "the value "+value, func() error {
		resp, err := k.client.Get(k.ctx, key)
		if err == nil && (len(resp.Kvs) != 1 || string(resp.Kvs[0].Value) != value) {
			err = fmt.Errorf("%v", resp.Kvs)
		}
		return err
	})
}

// observe records what an observer sees: no leader, then leaders, their values and their successors.
func (k *lockTranscript) observe() {
	k.t.Helper()
	ctx, cancel := context.WithCancel(k.ctx)
	defer cancel()
	stream, err := k.elections.Observe(ctx, &lockpb.LeaderRequest{Name: []byte("o")})
	if err != nil {
		k.t.Fatal(err)
	}
	recordMessage := func() {
		k.t.Helper()
		resp, err := stream.Recv()
		k.record("observed", resp, err)
	}

	leaderKey := k.campaign("o", 15, "first")
	recordMessage()
	k.proclaim(leaderKey, "second")
	recordMessage()
	k.proclaim(leaderKey, "third")
	recordMessage()

	awaitNext := k.startCampaign(k.ctx, "o", 16, "waits")
	k.resign(leaderKey)
	awaitNext()
	recordMessage()

	k.revoke(16)
	k.await("o/", 0)
	k.campaign("o", 17, "last")
	recordMessage()

	second, err := k.elections.Observe(ctx, &lockpb.LeaderRequest{Name: []byte("o")})
	if err != nil {
		k.t.Fatal(err)
	}
	resp, err := second.Recv()
	k.record("observed by another", resp, err)

	cancel()
	recordMessage()
}

func playRefusals(k *lockTranscript) {
	k.lock("r", 1000) // no such lease
	k.lock("r", -1)
	k.campaign("r", 1000, "x")
	k.keys("r")
	k.unlock("")
	k.lock(strings.Repeat("l", 2<<20), 20) // exceeds the request size limit, as does the next value
	k.campaign("r", 20, strings.Repeat("v", 3<<19))
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(k.ctx, "hasleader", "true"), serveTimeout)
	defer cancel()
	resp, err := k.locks.Lock(ctx, &lockpb.LockRequest{Name: []byte("with a leader"), Lease: 21})
	k.record("lock that wants a leader", resp, err)
}

// Over the JSON gateway, too, the Lock and Election services respond as etcd's do.
func TestLocks_answerAsEtcdInJSON(t *testing.T) {
	t.Parallel()
	s, _, etcdServer, _ := startBesideEtcd(t)
	b64 := base64.StdEncoding.EncodeToString
	compareLockTranscripts(t, newLockTranscript(t, s.member), newLockTranscript(t, etcdServer.member), func(k *lockTranscript) {
		for id := int64(1); id <= 3; id++ {
			k.lease(id)
		}

		type m = map[string]any
		k.curl("/v3/lock/lock", m{"name": b64([]byte("a")), "lease": "1"})
		waiting := k.startLock(k.ctx, "a", 2)
		k.curl("/v3/lock/unlock", m{"key": b64([]byte("a/1"))})
		waiting()
		k.curl("/v3/lock/lock", m{"name": b64([]byte("a")), "lease": 1000})
		k.curl("/v3/lock/lock", m{"name": "%%%"})
		k.curl("/v3/lock/unlock", m{})
		k.curl("/v3/lock/trylock", m{})

		k.curl("/v3/election/leader", m{"name": b64([]byte("e"))})
		leaderKey := k.curl("/v3/election/campaign", m{"name": b64([]byte("e")), "lease": "3", "value": b64([]byte("v"))})["leader"]
		k.curl("/v3/election/leader", m{"name": b64([]byte("e"))})
		k.curl("/v3/election/proclaim", m{"leader": leaderKey, "value": b64([]byte("w"))})
		k.curl("/v3/election/leader", m{"name": b64([]byte("e"))})
		k.curl("/v3/election/resign", m{"leader": leaderKey})
		k.curl("/v3/election/proclaim", m{"leader": leaderKey})
		k.curl("/v3/election/proclaim", m{})
		k.curl("/v3/election/resign", m{})
		k.curl("/v3/election/leader", m{"name": b64([]byte("e"))})
	})
}
