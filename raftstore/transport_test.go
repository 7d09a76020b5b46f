package raftstore

import (
	"errors"
	"fmt"
	"math"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/mesh"
)

// transportPair returns the transports of members 1 and 2 in memory. The test answers in place of
// member 2's raft.
func transportPair(t *testing.T) (net *faultNet, a, b *Transport) {
	t.Helper()
	net = newFaultNet(1)
	meshes := map[uint64]*Mesh{}
	for id := uint64(1); id <= 2; id++ {
		meshes[id] = net.startMesh(id, zerolog.Nop())
		meshes[id].Handle(kindEcho, echo)
		meshes[id].SetPeers(memPeers(id, 1, 2))
	}

	a, b = servingTransport(meshes[1], allDurable{}), servingTransport(meshes[2], allDurable{})
	t.Cleanup(func() {
		a.Close()
		b.Close()
		meshes[1].Close()
		meshes[2].Close()
	})

	awaitConnected(t, meshes[1], 2)
	awaitConnected(t, meshes[2], 1)
	return net, a, b
}

var peer2 = raft.ServerID(memberText(2))

func entry(index uint64) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{
		RPCHeader: testHeader, Term: 1, PrevLogEntry: index - 1, PrevLogTerm: 1,
		Entries: []*raft.Log{{Index: index, Term: 1, Data: []byte(fmt.Sprint(index))}},
	}
}

func receiveRPC(t *testing.T, trans *Transport) *raft.RPC {
	t.Helper()
	select {
	case rpc := <-trans.Consumer():
		return &rpc
	case <-time.After(testTimeout):
		t.Fatal("no message for raft")
		return nil
	}
}

func TestTransport_addressesAreIDs(t *testing.T) {
	_, a, _ := transportPair(t)
	if a.LocalAddr() != "0000000000000001" {
		t.Error(a.LocalAddr())
	}
	if got := a.DecodePeer(a.EncodePeer(peer2, "http://elsewhere:1#pending")); got != "0000000000000002" {
		t.Error(got)
	}
	if err := a.RequestVote("nonsense", "", &raft.RequestVoteRequest{}, &raft.RequestVoteResponse{}); err == nil {
		t.Error("a server ID that is not a member ID was accepted")
	}
	if err := a.AppendEntries(raft.ServerID(memberText(9)), "", entry(1), &raft.AppendEntriesResponse{}); !errors.Is(err, mesh.ErrUnreachable) {
		t.Errorf("unknown member: %v", err)
	}
}

// Requests of one peer reach raft in order, and do not wait for the responses to earlier ones. Calls
// are answered while raft is busy.
func TestTransport_orderedAndNeverInTheWay(t *testing.T) {
	_, a, b := transportPair(t)
	p, err := a.AppendEntriesPipeline(peer2, "")
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()

	const n = 40
	for i := uint64(1); i <= n; i++ {
		if _, err := p.AppendEntries(entry(i), &raft.AppendEntriesResponse{}); err != nil {
			t.Fatal(err)
		}
	}
	if err := call(t, a.mesh, 2, "raft is busy", testTimeout); err != nil {
		t.Fatalf("a call waited for raft: %v", err)
	}

	var rpcs []*raft.RPC
	for i := uint64(1); i <= n; i++ {
		rpc := receiveRPC(t, b)
		req := rpc.Command.(*raft.AppendEntriesRequest)
		if req.Entries[0].Index != i || string(req.Entries[0].Data) != fmt.Sprint(i) || string(req.Leader) != memberText(1) {
			t.Fatalf("message %d is %+v", i, req)
		}
		rpcs = append(rpcs, rpc)
	}

	for i := len(rpcs) - 1; i >= 0; i-- {
		rpcs[i].Respond(&raft.AppendEntriesResponse{Term: 1, LastLog: uint64(i + 1), Success: true}, nil)
	}
	for i := uint64(1); i <= n; i++ {
		f := <-p.Consumer()
		if f.Error() != nil || f.Response().LastLog != i || f.Request().Entries[0].Index != i {
			t.Fatalf("response %d is %+v, %v", i, f.Response(), f.Error())
		}
	}
}

// startPipeline starts a pipeline to peer2 with one append in it.
func startPipeline(t *testing.T, from *Transport, args *raft.AppendEntriesRequest) (raft.AppendPipeline, raft.AppendFuture) {
	t.Helper()
	p, err := from.AppendEntriesPipeline(peer2, "")
	if err != nil {
		t.Fatal(err)
	}
	f, err := p.AppendEntries(args, &raft.AppendEntriesResponse{})
	if err != nil {
		t.Fatal(err)
	}
	return p, f
}

func TestPipeline_failureYieldsNothing(t *testing.T) {
	_, a, b := transportPair(t)
	p, f := startPipeline(t, a, entry(1))
	rpc := receiveRPC(t, b)
	rpc.Respond(nil, errors.New("disk on fire"))
	if err := f.Error(); err == nil || err.Error() != "disk on fire" {
		t.Errorf("future: %v", err)
	}

	testkit.Until(t, "the pipeline refuses more", func() bool {
		_, err := p.AppendEntries(entry(2), &raft.AppendEntriesResponse{})
		return err != nil
	})
	select {
	case f := <-p.Consumer():
		t.Errorf("a failed append was yielded: %v", f.Error())
	default:
	}
}

// Raft takes no response after a refusal, and continues sending until it has seen that.
func TestPipeline_refusalEndsIt(t *testing.T) {
	for name, refusal := range map[string]raft.AppendEntriesResponse{
		"of an append": {Term: 1},
		"of the term":  {Term: 2, Success: true},
	} {
		t.Run(name, func(t *testing.T) {
			_, a, b := transportPair(t)
			p, _ := startPipeline(t, a, entry(1))

			go func() {
				for {
					select {
					case rpc := <-b.Consumer():
						answer := refusal
						rpc.Respond(&answer, nil)
					case <-t.Context().Done():
						return
					}
				}
			}()

			if f := <-p.Consumer(); f.Error() != nil || f.Response().Term != refusal.Term || f.Response().Success != refusal.Success {
				t.Fatalf("answered %+v, %v", f.Response(), f.Error())
			}

			sent := make(chan error, 1)
			go func() {
				for i := uint64(2); ; i++ {
					if _, err := p.AppendEntries(entry(i), &raft.AppendEntriesResponse{}); err != nil {
						sent <- err
						return
					}
				}
			}()
			select {
			case err := <-sent:
				if !errors.Is(err, errRefused) {
					t.Error(err)
				}
			case <-time.After(testTimeout):
				t.Error("an append is blocked on a full pipeline")
				p.Close()
			}
		})
	}
}

func TestPipeline_closeEndsAll(t *testing.T) { synctest.Test(t, closeEndsAll) }

func closeEndsAll(t *testing.T) {
	_, a, _ := transportPair(t)
	large := entry(1)
	large.Entries[0].Data = make([]byte, pipelineBytes)
	p, f := startPipeline(t, a, large)

	blocked := make(chan error, 1)
	go func() {
		_, err := p.AppendEntries(entry(2), &raft.AppendEntriesResponse{})
		blocked <- err
	}()
	select {
	case err := <-blocked:
		t.Fatalf("more than %d bytes are in progress (%v)", pipelineBytes, err)
	case <-time.After(50 * time.Millisecond):
	}

	p.Close()
	if err := <-blocked; !errors.Is(err, raft.ErrPipelineShutdown) {
		t.Errorf("blocked append: %v", err)
	}
	if err := f.Error(); err == nil {
		t.Error("the append in progress did not end")
	}
}

// A pipeline keeps no reference to answered appends, because their entries may be large.
func TestPipeline_releasesCompletedAppends(t *testing.T) {
	_, a, b := transportPair(t)
	pipe, err := a.AppendEntriesPipeline(peer2, "")
	if err != nil {
		t.Fatal(err)
	}

	var collected atomic.Int32
	exchange := func(n uint64) {
		for i := range n {
			args := entry(i + 1)
			runtime.AddCleanup(args, func(int) { collected.Add(1) }, 0)
			if _, err := pipe.AppendEntries(args, &raft.AppendEntriesResponse{}); err != nil {
				t.Fatal(err)
			}
		}
		for range n {
			receiveRPC(t, b).Respond(&raft.AppendEntriesResponse{Term: 1, Success: true}, nil)
		}
		for range n {
			<-pipe.Consumer()
		}
	}

	const many, few = pipelineDepth/2 + 1, pipelineDepth / 4
	exchange(many)
	for range few {
		exchange(1)
	}

	testkit.Until(t, "all but the last are collected", func() bool {
		runtime.GC()
		return collected.Load() >= many+few-1
	})
	pipe.Close() // keeps the pipeline reachable until here
}

// Raft ends only when its calls have ended. A peer that stops at the same time is still connected,
// but does not answer any more.
func TestTransport_abandonedCallsEnd(t *testing.T) {
	_, a, b := transportPair(t)
	_, f := startPipeline(t, a, entry(1))
	called := make(chan error, 1)
	go func() { called <- a.AppendEntries(peer2, "", entry(2), &raft.AppendEntriesResponse{}) }()
	for range 2 {
		receiveRPC(t, b) // and does not answer it
	}

	a.abandon()
	if err := <-called; !errors.Is(err, errTransportClosed) {
		t.Errorf("the call: %v", err)
	}
	if err := f.Error(); !errors.Is(err, errTransportClosed) {
		t.Errorf("the append of a pipeline: %v", err)
	}
}

func TestTransport_abandonedRetriesPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, _ := transportPair(t)
		a.abandon()
		to := raft.ServerID(memberText(9)) // not a peer, so each call fails immediately
		for name, call := range map[string]func() error{
			"append":   func() error { return a.AppendEntries(to, "", entry(1), new(raft.AppendEntriesResponse)) },
			"snapshot": func() error { return a.InstallSnapshot(to, "", new(raft.InstallSnapshotRequest), nil, nil) },
		} {
			began := time.Now()
			if err := call(); err == nil || time.Since(began) == 0 {
				t.Errorf("%s returned %v after %v, want an error after a pause", name, err, time.Since(began))
			}
		}
	})
}

func TestTransport_lostPeerIsNoticed(t *testing.T) { synctest.Test(t, lostPeerIsNoticed) }

func lostPeerIsNoticed(t *testing.T) {
	net, a, _ := transportPair(t)
	net.cut(1, 2)
	start := time.Now()
	err := a.AppendEntries(peer2, "", &raft.AppendEntriesRequest{RPCHeader: testHeader, Term: 1}, &raft.AppendEntriesResponse{})
	took := time.Since(start)
	if err == nil || took > 2*time.Second {
		t.Errorf("unanswered heartbeat: %v after %v", err, took)
	}
}

func TestTransport_impostorIsRefused(t *testing.T) { synctest.Test(t, impostorIsRefused) }

func impostorIsRefused(t *testing.T) {
	_, a, b := transportPair(t)
	args := &raft.RequestVoteRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: 3, ID: []byte(memberText(3))}, Term: 9}
	err := a.RequestVote(peer2, "", args, &raft.RequestVoteResponse{})
	if err == nil || !strings.Contains(err.Error(), "member 1 speaks for") {
		t.Errorf("refused with %v", err)
	}
	select {
	case rpc := <-b.Consumer():
		t.Errorf("raft was given %+v", rpc.Command)
	default:
	}
}

// A raft that was shut down must not keep the next one's messages waiting.
func TestTransport_nextInstance(t *testing.T) { synctest.Test(t, nextInstance) }

func nextInstance(t *testing.T) {
	_, a, b := transportPair(t)
	done := make(chan error, 1)
	go func() {
		done <- a.RequestPreVote(peer2, "", &raft.RequestPreVoteRequest{RPCHeader: testHeader, Term: 2}, &raft.RequestPreVoteResponse{})
	}()
	receiveRPC(t, b) // taken and never answered

	b.Close()
	next := servingTransport(b.mesh, allDurable{})
	defer next.Close()
	if err := <-done; err == nil {
		t.Error("an unanswered vote succeeded")
	}

	go func() {
		receiveRPC(t, next).Respond(&raft.RequestPreVoteResponse{Granted: true}, nil)
	}()
	resp := &raft.RequestPreVoteResponse{}
	if err := a.RequestPreVote(peer2, "", &raft.RequestPreVoteRequest{RPCHeader: testHeader, Term: 2}, resp); err != nil || !resp.Granted {
		t.Errorf("vote of the next instance: %+v, %v", resp, err)
	}

	next.Close()
	err := a.RequestPreVote(peer2, "", &raft.RequestPreVoteRequest{RPCHeader: testHeader, Term: 2}, resp)
	var refused *mesh.CallError
	if !errors.As(err, &refused) || refused.Code != mesh.CodeNoHandler {
		t.Errorf("no raft at all: %v", err)
	}
}

// If raft reads no messages, its inbox fills up to the bound, and further messages are refused.
func TestTransport_inboxIsBounded(t *testing.T) {
	_, a, b := transportPair(t)
	r, err := a.peer(peer2)
	if err != nil {
		t.Fatal(err)
	}

	refused := 0
	var waits []chan mesh.Answer
	for i := range uint64(2 * inboxMessages) {
		args := entry(i + 1)
		answers := make(chan mesh.Answer, 1)
		_, err := a.request(r, mesh.Request{
			Kind: kindAppend, Lane: mesh.Bulk, Timeout: time.Second, Size: appendSize(args),
			Encode: func(b []byte) []byte { return encodeAppend(b, args) },
		}, answers)
		if err != nil {
			t.Fatal(err)
		}
		waits = append(waits, answers)
	}

	testkit.Until(t, "the rest is refused", func() bool {
		for _, answers := range waits {
			select {
			case answer := <-answers:
				var call *mesh.CallError
				if !errors.As(answer.Err, &call) || call.Code != mesh.CodeBusy {
					t.Fatal(answer.Err)
				}
				refused++
			default:
			}
		}
		return refused >= inboxMessages-1
	})

	b.mu.Lock()
	held := b.inbox[1].bytes.Load()
	b.mu.Unlock()
	if held == 0 || held > inboxBytes {
		t.Errorf("%d bytes are held", held)
	}
}

func TestTransport_commitSlotIsOneWay(t *testing.T) {
	_, a, b := transportPair(t)
	args := entry(1)
	go func() {
		receiveRPC(t, b).Respond(&raft.AppendEntriesResponse{Term: 1, LastLog: 1, Success: true}, nil)
	}()
	if err := a.AppendEntries(peer2, "", args, &raft.AppendEntriesResponse{}); err != nil {
		t.Fatal(err)
	}

	a.mesh.pushCommit(1)
	rpc := receiveRPC(t, b)
	req := rpc.Command.(*raft.AppendEntriesRequest)
	if len(req.Entries) != 0 || req.PrevLogEntry != 1 || req.LeaderCommitIndex != 1 || req.Term != 1 || string(req.ID) != memberText(1) {
		t.Errorf("pushed %+v", req)
	}

	rpc.Respond(&raft.AppendEntriesResponse{}, nil)
	if err := call(t, a.mesh, 2, "still fine", testTimeout); err != nil {
		t.Error(err)
	}
}

// servingTransport is a transport that serves without a node.
func servingTransport(m *Mesh, local replica) *Transport {
	t := m.Transport(local)
	t.serve()
	return t
}

// allDurable is a log that is always on stable storage.
type allDurable struct{}

func (allDurable) Durable() uint64                     { return math.MaxUint64 }
func (allDurable) Flush(uint64, <-chan struct{}) error { return nil }
func (allDurable) SilentLeader() raft.ServerAddress    { return "" }
func (allDurable) Term() uint64                        { return 0 }
func (allDurable) Begin() uint64                       { return 0 }
func (allDurable) Voter(wanted string) string          { return wanted }
func (allDurable) Refused(_, _ uint64)                 {}

// Over a slow link, a full append takes longer than appendTimeout. If it failed, raft would repeat it forever.
func TestTransport_largeAppendGetsMoreTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, b := transportPair(t)
		args := entry(1)
		called := make(chan error, 1)
		args.Entries[0].Data = make([]byte, maxAppendBytes)
		go func() { called <- a.AppendEntries(peer2, "", args, &raft.AppendEntriesResponse{}) }()

		rpc := receiveRPC(t, b)
		time.Sleep(4 * appendTimeout)
		rpc.Respond(&raft.AppendEntriesResponse{Term: 1, LastLog: 1, Success: true}, nil)
		if err := <-called; err != nil {
			t.Error(err)
		}
	})
}
