//go:build interop

package cluster_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/coder/websocket"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// socketTranscript records a transcript of a WebSocket session.
type socketTranscript struct {
	t          *testing.T
	ctx        context.Context
	conn       *websocket.Conn
	transcript strings.Builder
}

func openSocket(t *testing.T, m *member, path string) *socketTranscript {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), serveTimeout)
	t.Cleanup(cancel)
	conn, _, err := websocket.Dial(ctx, m.ClientURL()+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.CloseNow() })
	return &socketTranscript{t: t, ctx: ctx, conn: conn}
}

// send sends a message and records it.
func (s *socketTranscript) send(message string) {
	s.t.Helper()
	fmt.Fprintln(&s.transcript, message)
	if err := s.conn.Write(s.ctx, websocket.MessageText, []byte(message)); err != nil {
		s.t.Fatal(err)
	}
}

// recordMessage reads a message and records it, without server-specific fields.
func (s *socketTranscript) recordMessage() {
	s.t.Helper()
	_, message, err := s.conn.Read(s.ctx)
	if err != nil {
		s.t.Fatalf("%v after\n%s", err, s.transcript.String())
	}
	var m map[string]any
	if err := json.Unmarshal(message, &m); err != nil {
		s.t.Fatalf("%v: %s", err, message)
	}
	if result, ok := m["result"].(map[string]any); ok {
		result["header"] = result["header"].(map[string]any)["revision"]
	}
	text, err := json.Marshal(m)
	if err != nil {
		s.t.Fatal(err)
	}
	fmt.Fprintf(&s.transcript, "  %s\n", text)
}

// Watches and keep-alives over WebSockets get the same responses as from etcd. Other calls differ, because etcd
// waits for more input until the client disconnects.
func TestWebSocket_answersAsEtcd(t *testing.T) {
	t.Parallel()
	s, _, etcdServer, _ := startBesideEtcd(t)

	runSession := func(m *member) string {
		client := m.Client()
		watchSocket := openSocket(t, m, "/v3/watch")
		for _, create := range []string{
			`{"create_request":{"key":"YQ=="}}`, `{"create_request":{"key":"YQ==","range_end":"Yg==","prev_kv":true,"watch_id":"5"}}`,
			`{"create_request":{"key":"Yg==","range_end":"YQ=="}}`, `{"create_request":{"key":"YQ==","watch_id":5}}`,
		} {
			watchSocket.send(create)
			watchSocket.recordMessage()
		}
		watchSocket.send(`{"cancel_request":{"watch_id":"0"}}`)
		watchSocket.recordMessage()

		for i := range 2 {
			if _, err := client.Put(t.Context(), "a1", fmt.Sprint(i)); err != nil {
				t.Fatal(err)
			}
			watchSocket.recordMessage()
		}
		watchSocket.send(`{"progress_request":{}}`)
		watchSocket.recordMessage()
		if _, err := client.Delete(t.Context(), "a1"); err != nil {
			t.Fatal(err)
		}
		watchSocket.recordMessage()

		id := clientv3.LeaseID(77)
		keepAliveSocket := openSocket(t, m, "/v3/lease/keepalive")
		newLockTranscript(t, m).lease(int64(id))
		for range 2 {
			keepAliveSocket.send(`{"ID":"77"}`)
			keepAliveSocket.recordMessage()
		}
		keepAliveSocket.send(`{"ID":78}`)
		keepAliveSocket.recordMessage()
		return watchSocket.transcript.String() + keepAliveSocket.transcript.String()
	}

	got := runSession(s.member)
	want := runSession(etcdServer.member)
	if got != want {
		t.Errorf("conclave:\n%s\netcd:\n%s", got, want)
	}
	t.Log(want)
}
