//go:build interop

package cluster_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
)

// A rawWatch is one stream of watches, without the client's own handling.
type rawWatch struct {
	t          *testing.T
	client     *clientv3.Client
	stream     pb.Watch_WatchClient
	cancel     context.CancelFunc
	transcript strings.Builder // the transcript
}

func openWatch(t *testing.T, client *clientv3.Client) *rawWatch {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), serveTimeout)
	t.Cleanup(cancel)
	stream, err := pb.NewWatchClient(client.ActiveConnection()).Watch(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return &rawWatch{t: t, client: client, stream: stream, cancel: cancel}
}

func (w *rawWatch) create(r *pb.WatchCreateRequest, responses int) {
	w.t.Helper()
	w.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}}, responses)
}

// send sends a request and reads the expected number of responses.
func (w *rawWatch) send(r *pb.WatchRequest, responses int) {
	w.t.Helper()
	fmt.Fprintf(&w.transcript, "%v\n", prototext.MarshalOptions{}.Format(r))
	if err := w.stream.Send(r); err != nil {
		w.t.Fatal(err)
	}
	w.receive(responses)
}

// receive receives and records responses, without the header fields that differ between servers.
func (w *rawWatch) receive(responses int) {
	w.t.Helper()
	for range responses {
		resp, err := w.stream.Recv()
		if err != nil {
			w.t.Fatalf("%v after\n%s", err, w.transcript.String())
		}

		resp.Header.MemberId = 0
		resp.Header.ClusterId = 0
		resp.Header.RaftTerm = 0
		encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(resp)
		if err != nil {
			w.t.Fatal(err)
		}

		// Only the beginning of a large response is recorded.
		if len(encoded) > 2000 {
			encoded = encoded[:100]
		}
		fmt.Fprintf(&w.transcript, "  %d events, fragment %t, id %d, revision %d, created %t, canceled %t, compacted %d, %q: %x\n", len(resp.Events), resp.Fragment, resp.WatchId,
			resp.Header.Revision, resp.Created, resp.Canceled, resp.CompactRevision, resp.CancelReason, encoded)
	}
}

// do performs an operation and reads the responses of the watches.
func (w *rawWatch) do(op clientv3.Op, responses int) {
	w.t.Helper()
	if _, err := w.client.Do(w.t.Context(), op); err != nil {
		w.t.Fatal(err)
	}
	w.receive(responses)
}

// playWatches runs a fixed series of watch requests, and returns the transcript. It fails if a fragment of a
// response exceeds maxFragmentBytes.
func playWatches(t *testing.T, client *clientv3.Client, maxFragmentBytes int) string {
	w := openWatch(t, client)
	for i := range 6 {
		w.do(clientv3.OpPut(fmt.Sprint("a", i%2), fmt.Sprint(i)), 0)
	}
	w.do(clientv3.OpDelete("a1"), 0) // revision 8

	w.create(&pb.WatchCreateRequest{Key: []byte("a0")}, 1)
	w.create(&pb.WatchCreateRequest{Key: []byte("a"), RangeEnd: []byte("b"), StartRevision: 3, PrevKv: true}, 2)
	w.create(&pb.WatchCreateRequest{Key: []byte("b"), RangeEnd: []byte("a")}, 1)
	w.create(&pb.WatchCreateRequest{Key: []byte("b"), RangeEnd: []byte("b")}, 1)
	w.create(&pb.WatchCreateRequest{Key: []byte("a"), StartRevision: -1}, 1)
	w.create(&pb.WatchCreateRequest{Key: []byte("x"), WatchId: 3}, 1)
	w.create(&pb.WatchCreateRequest{Key: []byte("x"), WatchId: 3}, 1)
	w.create(&pb.WatchCreateRequest{Key: []byte("y")}, 1)
	w.create(&pb.WatchCreateRequest{Key: []byte("y")}, 1) // gets ID 4, because 3 is in use
	w.create(&pb.WatchCreateRequest{RangeEnd: []byte{0}, StartRevision: 4, Filters: []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT}}, 2)

	w.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}, 1)
	w.do(clientv3.OpPut("y", "1"), 0)
	for range 2 { // the watches may respond in any order
		resp, err := w.stream.Recv()
		if err != nil || len(resp.Events) != 1 {
			t.Fatalf("%v, %v", resp, err)
		}
	}
	w.do(clientv3.OpPut("x", "1"), 1)

	w.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: 3}}}, 1)
	w.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: 77}}}, 0)
	w.do(clientv3.OpPut("x", "2"), 0)
	w.create(&pb.WatchCreateRequest{Key: []byte("z"), StartRevision: 1000}, 1)

	if _, err := client.Compact(t.Context(), 8); err != nil {
		t.Fatal(err)
	}
	w.create(&pb.WatchCreateRequest{Key: []byte("a1"), StartRevision: 7}, 2)
	w.create(&pb.WatchCreateRequest{Key: []byte("a1"), StartRevision: 8, PrevKv: true}, 2) // the deletion

	for i := range 5 {
		w.do(clientv3.OpPut("f", strings.Repeat(fmt.Sprint(i), 700_000)), 0)
	}
	w.create(&pb.WatchCreateRequest{Key: []byte("f"), StartRevision: 9, Fragment: true, WatchId: 20}, 1)
	for events := 0; events < 5; { // the server chooses the number of events per response
		resp, err := w.stream.Recv()
		if err != nil || resp.WatchId != 20 || len(resp.Events) == 0 || proto.Size(resp) > maxFragmentBytes {
			t.Fatalf("%d events of watch %d, %d bytes, %v", len(resp.Events), resp.WatchId, proto.Size(resp), err)
		}
		events += len(resp.Events)
	}
	return w.transcript.String()
}

// Watches of one stream behave as in etcd: created, refused, canceled, replayed, filtered, compacted.
func TestWatch_answersAsEtcd(t *testing.T) {
	t.Parallel()
	s, _, etcdServer, _ := startBesideEtcd(t)
	// etcd records a watch's fragment option only after starting the watch, which may be too late.
	got := playWatches(t, s.Client(), 2<<20)
	want := playWatches(t, etcdServer.Client(), 4<<20)
	if got != want {
		gotLines := strings.Split(got, "\n")
		wantLines := strings.Split(want, "\n")
		for i := range min(len(gotLines), len(wantLines)) {
			if gotLines[i] != wantLines[i] {
				t.Errorf("conclave: %s\netcd:     %s", gotLines[i], wantLines[i])
			}
		}
	}
}
