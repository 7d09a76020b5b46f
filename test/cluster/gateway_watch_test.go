package cluster_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// responseStream is the streamed response to a POST.
type responseStream struct {
	t     *testing.T
	lines chan string // closed at the end of the response
}

// postStream starts a streaming call to the JSON gateway.
func postStream(t *testing.T, settings *tls.Config, url, token, body string) *responseStream {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if token != "" {
		req.Header.Set("Authorization", token)
	}

	resp, err := testcluster.HTTPClient(t, settings).Do(req)
	if err != nil {
		cancel()
		t.Fatal(err)
	}

	p := &responseStream{t: t, lines: make(chan string)}
	go func() {
		defer close(p.lines)
		for s := bufio.NewScanner(resp.Body); s.Scan(); {
			select {
			case p.lines <- s.Text():
			case <-ctx.Done():
				return
			}
		}
	}()
	t.Cleanup(func() {
		cancel()
		_ = resp.Body.Close()
	})
	return p
}

// expectLine fails unless the next line has the text.
func (p *responseStream) expectLine(text string) {
	p.t.Helper()
	select {
	case line, more := <-p.lines:
		if !more || !strings.Contains(line, text) {
			p.t.Fatalf("the next line is %q (stream closed: %t), want %q", line, !more, text)
		}
	case <-time.After(time.Minute):
		p.t.Fatalf("the response has no %q", text)
	}
}

// expectEOF fails unless the response ends without another line.
func (p *responseStream) expectEOF() {
	p.t.Helper()
	select {
	case line, more := <-p.lines:
		if more {
			p.t.Fatalf("unexpected line in the response: %s", line)
		}
	case <-time.After(time.Minute):
		p.t.Fatal("the response stays open, although no more events can arrive")
	}
}

// watchRangeJSON returns a request to watch all keys from key up to end.
func watchRangeJSON(key, end string) string {
	b := base64.StdEncoding.EncodeToString
	return fmt.Sprintf(`{"create_request":{"key":%q,"range_end":%q}}`, b([]byte(key)), b([]byte(end)))
}

const watchPath = "/v3/watch"

// A client like Patroni reads only events. Once all of its watches are canceled, the server closes the response,
// so that the client retries.
func TestGateway_watchResponseEnds(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		url := c.Members[0].ClientURL
		for _, body := range []string{"", "{}", "garbage", `{"create_request":`} {
			if code, answer := post(t, nil, url, watchPath, "", body); code != http.StatusBadRequest || !strings.Contains(answer, "asks for no watch") {
				t.Errorf("%q: %d %s", body, code, answer)
			}
		}

		// Enabling authentication cancels anonymous watches.
		anonymous := postStream(t, nil, url+watchPath, "", watchRangeJSON("a/", "a0"))
		anonymous.expectLine(`"created":true`)
		count, err := conclavepb.NewAccessClient(dialGRPC(t, url)).Watches(testContext(t), &conclavepb.AccessWatchesRequest{})
		if err != nil || count.GetAnonymous() != 1 || count.GetDenied() != 0 {
			t.Errorf("watches that will be canceled: %v, %v", count, err)
		}
		setUpUsers(t, client(t, url))
		anonymous.expectLine("user name is empty")
		anonymous.expectEOF()

		root := userClient(t, "root", url)
		conn := dialGRPC(t, url)
		prefixWatch := watchRangeJSON("a/", "a0")
		watch := func(requests string) *responseStream {
			p := postStream(t, nil, url+watchPath, login(t, conn, "alice"), requests)
			p.expectLine(`"created":true`)
			return p
		}
		changePermission := func(change func(context.Context, string, string, string) error) {
			t.Helper()
			if err := change(testContext(t), "a", "a/", "a0"); err != nil {
				t.Fatal(err)
			}
		}
		revoke := func(ctx context.Context, role, key, end string) error {
			return errorOf(root.RoleRevokePermission(ctx, role, key, end))
		}
		grant := func(ctx context.Context, role, key, end string) error {
			return errorOf(root.RoleGrantPermission(ctx, role, key, end, clientv3.PermissionType(clientv3.PermRead)))
		}

		// Revoking a permission cancels only the watches that need it.
		revoked := watch(prefixWatch)
		both := watch(prefixWatch + watchRangeJSON("shared", ""))
		both.expectLine(`"created":true`)
		changePermission(revoke)
		revoked.expectLine("permission denied")
		revoked.expectEOF()
		both.expectLine("permission denied") // the other watch continues
		refused := postStream(t, nil, url+watchPath, login(t, conn, "alice"), prefixWatch)
		refused.expectLine("permission denied")
		refused.expectEOF()
		changePermission(grant)

		// Changing the password cancels all of the user's watches.
		changed := watch(prefixWatch)
		putThrough(t, root, "shared", "v")
		both.expectLine(`"events"`)
		if _, err := root.UserChangePassword(testContext(t), "alice", "alice"); err != nil {
			t.Fatal(err)
		}
		for _, p := range []*responseStream{changed, both} {
			p.expectLine("invalid auth token")
			p.expectEOF()
		}
	})
}

// A permission change does not cancel a watch whose keys the user can still read.
func TestGateway_watchKeepsItsPermission(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		url := c.Members[0].ClientURL
		setUpUsers(t, client(t, url))
		root := userClient(t, "root", url)

		p := postStream(t, nil, url+watchPath, login(t, dialGRPC(t, url), "alice"), watchRangeJSON("a/", "a0"))
		p.expectLine(`"created":true`)

		ctx := testContext(t)
		read := clientv3.PermissionType(clientv3.PermRead)
		for i, change := range []func() error{
			func() error { return errorOf(root.RoleGrantPermission(ctx, "a", "a/", "a0", read)) }, // less than before
			func() error { return errorOf(root.RoleAdd(ctx, "b")) },
			func() error { return errorOf(root.RoleGrantPermission(ctx, "b", "a/", "a/m", read)) },
			func() error { return errorOf(root.RoleGrantPermission(ctx, "b", "a/m", "b", read)) },
			func() error { return errorOf(root.UserGrantRole(ctx, "alice", "b")) },
			func() error { return errorOf(root.RoleRevokePermission(ctx, "a", "a/", "a0")) },
			func() error { return errorOf(root.UserRevokeRole(ctx, "alice", "a")) },
			func() error { return errorOf(root.RoleDelete(ctx, "a")) },
			func() error { return errorOf(root.UserChangePassword(ctx, "poor", "other")) },
		} {
			if err := change(); err != nil {
				t.Fatal(err)
			}
			if _, err := root.Put(ctx, "a/x", fmt.Sprint(i)); err != nil {
				t.Fatal(err)
			}
			p.expectLine(`"events"`)
		}
	})
}

// When authentication is enabled, existing JSON and gRPC watches continue if the certificate's user has read
// permission.
func TestGateway_certificateWatchesThroughEnable(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{Secure: true})
		url := c.Members[0].ClientURL
		admin := secureClient(t, c, "whoever")

		watches := map[string]*responseStream{}
		for _, user := range []string{"alice", "poor", "stranger"} {
			watches[user] = postStream(t, c.ClientTLS(user), url+watchPath, "", watchRangeJSON("a/", "a0"))
			watches[user].expectLine(`"created":true`)
		}

		ctx, cancel := context.WithCancel(testContext(t))
		defer cancel()
		overGRPC := secureClient(t, c, "alice").Watch(ctx, "a/", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
		if r := <-overGRPC; !r.Created {
			t.Fatal(r)
		}

		putThrough(t, admin, "a/lead/1", "old")
		watches["alice"].expectLine(`"events"`)
		watches["poor"].expectLine(`"events"`)
		watches["stranger"].expectLine(`"events"`)
		<-overGRPC
		observed := postStream(t, c.ClientTLS("alice"), url+"/v3/election/observe", "", `{"name":"YS9sZWFk"}`) // a/lead
		observed.expectLine(`"value":"b2xk"`)

		setUpUsers(t, admin)
		for _, user := range []string{"poor", "stranger"} {
			watches[user].expectLine("permission denied")
			watches[user].expectEOF()
		}

		if _, err := secureClient(t, c, "root").Put(testContext(t), "a/lead/1", "new"); err != nil {
			t.Fatal(err)
		}
		watches["alice"].expectLine(`"events"`)
		if r := <-overGRPC; r.Err() != nil || len(r.Events) != 1 {
			t.Errorf("over gRPC: %v, %v", r, r.Err())
		}
		observed.expectLine(`"value":"bmV3"`)
	})
}

// gRPC and WebSocket streams stay open without any watch, as in etcd, because the client can create another one.
func TestGateway_streamsStayOpenWithoutWatches(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		url := c.Members[0].ClientURL
		ctx := testContext(t)
		setUpUsers(t, client(t, url))
		conn := dialGRPC(t, url)
		token := login(t, conn, "alice")

		stream, err := pb.NewWatchClient(conn).Watch(withToken(ctx, token))
		if err != nil {
			t.Fatal(err)
		}
		createWatch := func(key string) (string, error) {
			err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)}}})
			if err != nil {
				return "", err
			}
			r, err := stream.Recv()
			return r.GetCancelReason(), err
		}

		if cancelReason, err := createWatch("b"); err != nil || !strings.Contains(cancelReason, "permission denied") {
			t.Fatal(cancelReason, err)
		}
		if cancelReason, err := createWatch("a/"); err != nil || cancelReason != "" {
			t.Errorf("the second watch over gRPC: %q, %v", cancelReason, err)
		}

		socket, _, err := websocket.Dial(ctx, url+watchPath, &websocket.DialOptions{HTTPClient: testcluster.HTTPClient(t, nil), Subprotocols: []string{"Bearer", token}})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = socket.CloseNow() }()
		for _, exchange := range [][2]string{{watchRangeJSON("b", ""), "permission denied"}, {watchRangeJSON("a/", "a0"), `"created":true`}} {
			if err := socket.Write(ctx, websocket.MessageText, []byte(exchange[0])); err != nil {
				t.Fatal(err)
			}
			if _, answer, err := socket.Read(ctx); err != nil || !strings.Contains(string(answer), exchange[1]) {
				t.Errorf("over a WebSocket: %s, %v", answer, err)
			}
		}

		// The stream also stays open after a gRPC client has closed its sending side.
		halfClosedCtx, cancel := context.WithCancel(withToken(ctx, token))
		if stream, err = pb.NewWatchClient(conn).Watch(halfClosedCtx); err != nil {
			t.Fatal(err)
		}
		if cancelReason, err := createWatch("b"); err != nil || !strings.Contains(cancelReason, "permission denied") {
			t.Fatal(cancelReason, err)
		}
		if err := stream.CloseSend(); err != nil {
			t.Fatal(err)
		}

		ended := make(chan error, 1)
		go func() { ended <- errorOf(stream.Recv()) }()
		if _, err := userClient(t, "root", url).Put(ctx, "b", "v"); err != nil { // which wakes all streams
			t.Fatal(err)
		}
		select {
		case err := <-ended:
			t.Errorf("the stream has ended: %v", err)
		case <-time.After(200 * time.Millisecond): // there is no condition to wait for, since nothing should happen
		}
		cancel()
		if err := <-ended; errors.Is(err, io.EOF) {
			t.Error("the stream had ended")
		}
	})
}

// A client that speaks only HTTP/2 is identified by its certificate like any other.
func TestGateway_certificateOverOnlyHTTP2(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{Secure: true})
		setUpUsers(t, secureClient(t, c, "whoever"))

		for user, want := range map[string]int{"alice": http.StatusOK, "poor": http.StatusForbidden} {
			var http2Only http.Protocols
			http2Only.SetHTTP2(true)
			transport := &http.Transport{DialContext: testcluster.Dialer(t), TLSClientConfig: c.ClientTLS(user), Protocols: &http2Only}
			resp, err := (&http.Client{Transport: transport}).Post(c.Members[0].ClientURL+rangePath, "application/json", strings.NewReader(getA))
			if err != nil {
				t.Fatal(err)
			}

			if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != want || resp.ProtoMajor != 2 {
				t.Errorf("%s: %s %s, %v", user, resp.Proto, resp.Status, err)
			}
			_ = resp.Body.Close()
			transport.CloseIdleConnections()
		}
	})
}
