package cluster_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// watchStream is a stream of watches that a test reads on demand.
type watchStream struct {
	t *testing.T
	pb.Watch_WatchClient
}

func openWatches(ctx context.Context, t *testing.T, conn *grpc.ClientConn) watchStream {
	t.Helper()
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return watchStream{t, stream}
}

// create creates a watch, and reads the response.
func (w watchStream) create(r *pb.WatchCreateRequest) *pb.WatchResponse {
	w.t.Helper()
	w.sendCreate(r)
	return w.awaitCreated()
}

func (w watchStream) sendCreate(r *pb.WatchCreateRequest) {
	w.t.Helper()
	if err := w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}}); err != nil {
		w.t.Fatal(err)
	}
}

func (w watchStream) awaitCreated() *pb.WatchResponse {
	w.t.Helper()
	resp, err := w.Recv()
	if err != nil || !resp.GetCreated() {
		w.t.Fatalf("%v, %v", resp, err)
	}
	return resp
}

// awaitCanceled reads until the server cancels a watch.
func (w watchStream) awaitCanceled() *pb.WatchResponse {
	w.t.Helper()
	for {
		resp, err := w.Recv()
		if err != nil {
			w.t.Fatal(err)
		}
		if resp.GetCanceled() {
			return resp
		}
	}
}

// wantCancelLogged checks that canceled watches are counted, and that the log has a line with
// the fields.
func wantCancelLogged(t *testing.T, scraper *http.Client, m *testcluster.Member, log *testkit.Buffer, cause string, count float64, fields map[string]any) {
	t.Helper()
	testkit.Until(t, "the log says why: "+cause, func() bool {
		for line := range strings.Lines(log.String()) {
			var got map[string]any
			if json.Unmarshal([]byte(line), &got) != nil || got["message"] != "canceled a watch" || got["cause"] != cause {
				continue
			}

			for name, want := range fields {
				if fmt.Sprint(got[name]) != fmt.Sprint(want) {
					t.Fatalf("%s is %v, want %v: %s", name, got[name], want, line)
				}
			}
			if remote, _ := got["remote-addr"].(string); !strings.HasPrefix(remote, "127.0.0.1:") {
				t.Fatalf("without the client's address: %s", line)
			}
			return true
		}
		return false
	})

	testkit.Until(t, fmt.Sprintf("%v watches are counted as %s", count, cause), func() bool {
		return metricSumBy(t, scraper, m, fmt.Sprintf("conclave_watches_canceled_total{cause=%q}", cause)) == count
	})
}

// A client that does not read is listed with its lag. If history is compacted before it resumes, its watch is
// canceled, and the log and metrics give the reason.
func TestWatches_slowClient(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		var log testkit.Buffer
		c := testcluster.Start(t, 1, testcluster.Options{Log: &log})
		m := c.Members[0]
		cl := client(t, m.ClientURL)
		conn := dialGRPC(t, m.ClientURL, smallWindow())

		stream := openWatches(t.Context(), t, conn)
		stream.create(&pb.WatchCreateRequest{Key: []byte("key-"), RangeEnd: []byte("key.")})
		openWatches(t.Context(), t, dialGRPC(t, m.ClientURL)).create(&pb.WatchCreateRequest{Key: []byte("other")})

		const revisions = 200
		value := strings.Repeat("v", 10_000)
		var last int64
		for i := range revisions {
			r, err := cl.Put(testContext(t), fmt.Sprintf("key-%03d", i), value)
			if err != nil {
				t.Fatal(err)
			}
			last = r.Header.Revision
		}

		var slow *conclavepb.WatchReport
		testkit.Until(t, "the watch is listed as slow", func() bool {
			r, err := conclavepb.NewDebugClient(conn).Watches(testContext(t), &conclavepb.WatchesReportRequest{})
			if err != nil {
				t.Fatal(err)
			}
			if len(r.Watches) != 1 || r.Watches[0].BlockedSeconds == 0 {
				return false
			}
			if r.Total != 2 || r.Slow != 1 || r.MemberId != fmt.Sprintf("%x", m.Daemon.ID()) {
				t.Fatalf("%v", r)
			}
			slow = r.Watches[0]
			return true
		})

		if string(slow.Key) != "key-" || string(slow.RangeEnd) != "key." || slow.State != "behind" || !strings.HasPrefix(slow.RemoteAddr, "127.0.0.1:") ||
			slow.Lag < revisions/4 || slow.Revision+slow.Lag != last || slow.WaitingBytes == 0 || slow.AgeSeconds <= 0 {
			t.Errorf("%v", slow)
		}
		r, err := conclavepb.NewDebugClient(conn).Watches(testContext(t), &conclavepb.WatchesReportRequest{All: true})
		if err != nil || len(r.Watches) != 2 || r.Watches[1].State != "live" || r.Watches[1].Lag != 0 {
			t.Errorf("all: %v, %v", r, err)
		}

		if _, err := cl.Compact(testContext(t), last); err != nil {
			t.Fatal(err)
		}
		if resp := stream.awaitCanceled(); resp.GetCompactRevision() != last {
			t.Errorf("%v", resp)
		}
		wantCancelLogged(t, testcluster.HTTPClient(t, nil), m, &log, "slow", 1, map[string]any{"key": "key-", "range-end": "key.", "compact-revision": last, "level": "info"})

		stream.create(&pb.WatchCreateRequest{Key: []byte("a\x00\""), StartRevision: 1})
		stream.awaitCanceled()
		wantCancelLogged(t, testcluster.HTTPClient(t, nil), m, &log, "compacted", 1, map[string]any{"key": `a\x00\"`, "revision": 0, "compact-revision": last})

		if !strings.Contains(log.String(), `"message":"a watch fell behind`) {
			t.Error("the log does not report that the watch fell behind")
		}
		if strings.Contains(log.String(), value[:100]) {
			t.Error("the log has values")
		}
		if hidden := string(config.WithoutKeys([]byte(log.String()))); strings.Contains(hidden, "key-") || strings.Contains(hidden, `a\\x00`) {
			t.Error("the redacted log still contains keys")
		}

		c.Stop()
		if !strings.Contains(log.String(), `"key":"other","revision":`) || !strings.Contains(log.String(), `"cause":"stopped"`) {
			t.Error("the log does not report that the shutdown canceled the other watch")
		}
	})
}

// A watch is canceled when its user loses read permission or gets a new password.
func TestWatches_lostPermission(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		var log testkit.Buffer
		c := testcluster.Start(t, 1, testcluster.Options{Log: &log})
		m := c.Members[0]
		setUpUsers(t, client(t, m.ClientURL))
		conn := dialGRPC(t, m.ClientURL)
		root := userClient(t, "root", m.ClientURL)

		stream := openWatches(withToken(testContext(t), login(t, conn, "alice")), t, conn)
		stream.create(&pb.WatchCreateRequest{Key: []byte("shared")})
		stream.create(&pb.WatchCreateRequest{Key: []byte("a/1")})

		if _, err := root.RoleRevokePermission(testContext(t), "a", "shared", ""); err != nil {
			t.Fatal(err)
		}
		stream.awaitCanceled()
		wantCancelLogged(t, testcluster.HTTPClient(t, nil), m, &log, "denied", 1, map[string]any{"key": "shared", "range-end": nil, "user": "alice"})

		if _, err := root.UserChangePassword(testContext(t), "alice", "another"); err != nil {
			t.Fatal(err)
		}
		stream.awaitCanceled()
		wantCancelLogged(t, testcluster.HTTPClient(t, nil), m, &log, "credentials", 1, map[string]any{"key": "a/1", "user": "alice"})

		for user, want := range map[string]codes.Code{"poor": codes.PermissionDenied, "root": codes.OK} {
			_, err := conclavepb.NewDebugClient(conn).Watches(withToken(testContext(t), login(t, conn, user)), &conclavepb.WatchesReportRequest{})
			if status.Code(err) != want {
				t.Errorf("%s lists the watches: %v", user, err)
			}
		}
	})
}

// When the certificate of a client is revoked, all of its watches are canceled at once. They are counted, and the
// log has some of them and the number of the others.
func TestWatches_revokedCertificate(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		var log testkit.Buffer
		c := testcluster.Start(t, 1, testcluster.Options{Secure: true, Log: &log})
		alice := secureClient(t, c, "alice")
		root := secureClient(t, c, "root")

		stream := openWatches(testContext(t), t, alice.ActiveConnection())
		const watches = 1000
		for i := range watches {
			stream.sendCreate(&pb.WatchCreateRequest{Key: fmt.Appendf(nil, "k%d", i)})
		}
		for range watches {
			stream.awaitCreated()
		}

		if _, err := conclavepb.NewPKIClient(root.ActiveConnection()).Revoke(testContext(t), &conclavepb.RevokeRequest{User: "alice"}); err != nil {
			t.Fatal(err)
		}
		if resp, err := stream.Recv(); err == nil {
			t.Fatalf("%v", resp)
		}
		scraper := testcluster.HTTPClient(t, c.ClientTLS("root"))
		wantCancelLogged(t, scraper, c.Members[0], &log, "certificate", watches, map[string]any{"user": "alice"})

		c.Stop() // flushes the log's summary
		if n := strings.Count(log.String(), `"canceled a watch"`); n != 20 {
			t.Errorf("%d lines", n)
		}
		if !strings.Contains(log.String(), fmt.Sprintf(`"count":%d,"message":"canceled more watches"`, watches-20)) {
			t.Error("the log does not report the number of canceled watches")
		}
	})
}
