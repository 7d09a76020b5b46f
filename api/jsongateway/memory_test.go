package jsongateway

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coder/websocket"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/conclave-kv/conclave/api/admission"
	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/testkit"
)

func admissionOptions() admission.Options {
	return admission.Options{
		Memory: budget.New(512 << 20), Timeout: time.Hour, StallTimeout: time.Hour,
		Refusal:  rpctypes.ErrGRPCRequestTooManyRequests,
		Client:   func(context.Context) budget.Client { return budget.Client{} },
		Classify: func(string) admission.Class { return admission.Short },
	}
}

// store accepts every write, and has an endless snapshot.
type store struct {
	pb.UnimplementedKVServer
	pb.UnimplementedMaintenanceServer
}

func (store) Put(context.Context, *pb.PutRequest) (*pb.PutResponse, error) {
	return &pb.PutResponse{}, nil
}
func (store) Txn(context.Context, *pb.TxnRequest) (*pb.TxnResponse, error) {
	return &pb.TxnResponse{}, nil
}

func (store) Snapshot(_ *pb.SnapshotRequest, s pb.Maintenance_SnapshotServer) error {
	for {
		if err := s.Send(&pb.SnapshotResponse{Blob: make([]byte, 1<<20)}); err != nil {
			return err
		}
	}
}

// A client makes calls over one protocol.
type client struct {
	http      *http.Client
	url       string
	webSocket bool
	memory    *budget.Budget
}

func eachProtocol(t *testing.T, change func(*admission.Options), f func(*testing.T, client)) {
	register := func(s *grpc.Server) {
		pb.RegisterKVServer(s, store{})
		pb.RegisterMaintenanceServer(s, store{})
		pb.RegisterWatchServer(s, &echo{ended: make(chan error, 1)})
	}
	o := Options{
		BodyTimeout: time.Hour, ResponseTimeout: time.Hour, PingInterval: time.Hour,
		Bulk: BulkOptions{Elements: 1024, MaxTxnOps: 128, ElementBytes: 512},
	}

	for _, protocol := range []string{"HTTP1", "HTTP2", "WebSocket"} {
		t.Run(protocol, func(t *testing.T) {
			a := admissionOptions()
			if change != nil {
				change(&a)
			}
			c, url := startGateway(t, register, protocol == "HTTP2", o, a)
			f(t, client{c, url, protocol == "WebSocket", a.Memory})
		})
	}
}

// open starts a call, and returns its response.
func (c client) open(t *testing.T, path string, body io.Reader) (io.Reader, error) {
	if !c.webSocket {
		resp, err := c.http.Post(c.url+path, "", body)
		if err != nil {
			return nil, err
		}
		t.Cleanup(func() { _ = resp.Body.Close() })
		return resp.Body, nil
	}

	conn, _, err := websocket.Dial(t.Context(), c.url+path, nil) //nolint:bodyclose // Dial closes it
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { _ = conn.CloseNow() })

	w, err := conn.Writer(t.Context(), websocket.MessageText)
	if err != nil {
		return nil, err
	}
	_, err = io.Copy(w, body)
	return websocket.NetConn(t.Context(), conn, websocket.MessageText), errors.Join(err, w.Close())
}

// expect makes a call, and checks its first response.
func (c client) expect(t *testing.T, path, body, want string) {
	t.Helper()
	var got json.RawMessage
	r, err := c.open(t, path, strings.NewReader(body))
	if err == nil {
		err = json.NewDecoder(r).Decode(&got)
	}
	if err != nil || !strings.Contains(string(got), want) {
		t.Errorf("%s: got %s, %v; want %s", path, got, err, want)
	}
}

func (c client) held(kind budget.Kind) int64 { return c.memory.Usage().Held[kind] }

// exhaust leaves no memory for requests.
func (c client) exhaust() (release func()) {
	h := c.memory.Hold(budget.Requests, budget.Client{Name: "other"})
	h.Force(c.memory.Limit())
	return h.Release
}

// contendUntilReleased asks for memory of a kind until the calls hold none.
func (c client) contendUntilReleased(t *testing.T, kind budget.Kind) {
	t.Helper()
	testkit.Until(t, "the call to hold memory", func() bool { return c.held(kind) > 0 })
	other := c.memory.Hold(kind, budget.Client{Name: "other"})
	testkit.Until(t, "the call to end", func() bool {
		return !other.TryGrow(c.memory.Limit()) && c.held(kind)+c.held(budget.Streams) == 0
	})
}

func keyOf(size int) string { return `{"key":"` + strings.Repeat("A", size) + `"}` }

// The requests that wait have more unread data than net/http's default window of a connection.
func TestRequests_largeOnesWaitAndSmallOnesPass(t *testing.T) {
	eachProtocol(t, nil, func(t *testing.T, c client) {
		const calls = 20
		c.expect(t, "/v3/kv/put", keyOf(4), "{}") // opens the connection

		release := c.exhaust()
		var waiting sync.WaitGroup
		defer waiting.Wait()
		defer release()

		for range calls {
			waiting.Go(func() { c.expect(t, "/v3/kv/put", keyOf(128<<10), "{}") })
		}
		testkit.Until(t, "the requests to wait", func() bool {
			return c.memory.Contended(budget.Requests) && c.held(budget.Streams) >= calls*64<<10
		})

		for range calls {
			c.expect(t, "/v3/kv/put", keyOf(1024), "{}")
		}
	})
}

func TestRequests_refusedAfterTheTimeout(t *testing.T) {
	eachProtocol(t, func(o *admission.Options) { o.Timeout = time.Millisecond }, func(t *testing.T, c client) {
		defer c.exhaust()()
		c.expect(t, "/v3/kv/put", keyOf(16<<10), "too many requests")
		c.expect(t, "/v3/kv/txn", `{"success":[`+strings.Repeat("{},", 100)+`{}]}`, "too many requests")
		c.expect(t, "/v3/watch", `{"create_request":`+keyOf(16<<10)+"}", "too many requests")
	})
}

func TestRequests_idleStreamHoldsNone(t *testing.T) {
	eachProtocol(t, nil, func(t *testing.T, c client) {
		const messages = 30
		var body bytes.Buffer
		for id := 1; id <= messages; id++ {
			fmt.Fprintf(&body, `{"create_request":{"watch_id":%d,"key":"%s"}}`, id, strings.Repeat("A", id%4*6000))
		}

		r, err := c.open(t, "/v3/watch", &body)
		testkit.Must(t, err)
		responses := json.NewDecoder(r)
		for id := 1; id <= messages; id++ {
			var got json.RawMessage
			testkit.Must(t, responses.Decode(&got))
			if want := fmt.Sprintf(`{"result":{"watch_id":"%d","created":true}}`, id); string(got) != want {
				t.Fatalf("got %s, want %s", got, want)
			}
		}

		testkit.Until(t, "the requests to be released", func() bool { return c.held(budget.Requests) == 0 })
	})
}

func stallSoon(o *admission.Options) { o.StallTimeout = 50 * time.Millisecond }

func TestRequests_halfSentOneEndsWhenOthersWait(t *testing.T) {
	eachProtocol(t, stallSoon, func(t *testing.T, c client) {
		stalledBody, bodyWriter := io.Pipe()
		var sending sync.WaitGroup
		defer sending.Wait()
		defer func() { _ = bodyWriter.Close() }()
		half := strings.NewReader(keyOf(64 << 10)[:32<<10])
		sending.Go(func() { _, _ = c.open(t, "/v3/kv/put", io.MultiReader(half, stalledBody)) })
		c.contendUntilReleased(t, budget.Requests)
	})
}

func TestResponses_unreadOneEndsWhenOthersWait(t *testing.T) {
	eachProtocol(t, stallSoon, func(t *testing.T, c client) {
		_, err := c.open(t, "/v3/maintenance/snapshot", strings.NewReader("{}"))
		testkit.Must(t, err)
		c.contendUntilReleased(t, budget.Responses)
	})
}

func TestRequests_refusesBeforeDecoding(t *testing.T) {
	const n = 500_000
	text := strings.NewReader(`{"success":[` + strings.Repeat("{},", n) + `{}]}`)
	q := &requests{bulk: BulkOptions{Elements: 1024, MaxTxnOps: 128}, source: textSource{text: text}}
	txn := &pb.TxnRequest{}
	err := q.decodeSingle(protojson.UnmarshalOptions{}, txn)
	read := text.Size() - int64(text.Len())
	if !errors.Is(err, rpctypes.ErrGRPCTooManyOps) || read > n/10 || len(txn.Success) > 0 {
		t.Errorf("%v after %d bytes and %d operations", err, read, len(txn.Success))
	}
}

type textSource struct {
	source
	text io.Reader
}

func (s textSource) Read(p []byte) (int, error) { return s.text.Read(p) }

func TestMarshaler_watchResponsesAsJSONPb(t *testing.T) {
	m := newMarshaler()
	kv := &mvccpb.KeyValue{Key: []byte("a <b>"), Value: []byte{0xff, 0xfe}, Version: 2}
	for _, r := range []*pb.WatchResponse{
		{},
		{Canceled: true, CancelReason: "a <b>, c"},
		{Header: &pb.ResponseHeader{Revision: 3}, Events: []*mvccpb.Event{{Kv: kv}, {Type: mvccpb.DELETE, PrevKv: kv}}},
	} {
		chunk := map[string]any{"result": r}
		want, err := m.JSONPb.Marshal(chunk)
		testkit.Must(t, err)
		if got, err := m.Marshal(chunk); err != nil || !bytes.Equal(got, want) {
			t.Errorf("got %s, %v; want %s", got, err, want)
		}
	}
}
