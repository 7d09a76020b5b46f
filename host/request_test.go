package host

import (
	"context"
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"syscall"
	"testing"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host/config"
)

func queryPeer(t *testing.T, dial func(context.Context, string, string) (net.Conn, error), tlsConfig *tls.Config, peerURL string) start.Peer {
	t.Helper()
	client := (&Host{Config: config.Config{Dial: dial}}).ClientWith(tlsConfig)
	defer client.Close()
	client.Timeout = RequestTimeout
	return client.Query(t.Context(), peerURL, Request{Member: 7})
}

func queryHandler(t *testing.T, h http.HandlerFunc) start.Peer {
	t.Helper()
	server := httptest.NewServer(h)
	defer server.Close()
	return queryPeer(t, new(net.Dialer).DialContext, nil, server.URL)
}

// respond answers requests for a path, and all others with 404. headers are pairs of name and value.
func respond(path string, code int, body string, headers ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if path != "" && r.URL.Path != path {
			http.NotFound(w, r)
			return
		}
		for i := 0; i < len(headers); i += 2 {
			w.Header().Set(headers[i], headers[i+1])
		}
		w.WriteHeader(code)
		_, _ = io.WriteString(w, body)
	}
}

func TestAsk_noConnection(t *testing.T) {
	for want, cause := range map[start.Reachability]error{
		start.Unreachable: os.ErrDeadlineExceeded,
		start.ConnRefused: syscall.ECONNREFUSED,
		start.Unresolved:  &dnssrv.LookupError{Name: "b.test", Reason: "no such name"},
	} {
		dial := func(context.Context, string, string) (net.Conn, error) {
			return nil, &net.OpError{Op: "dial", Err: cause}
		}
		if p := queryPeer(t, dial, nil, "http://b.test:2380"); p.Reach != want || p.Failure == "" {
			t.Errorf("%v: got reach %d (%q), want %d", cause, p.Reach, p.Failure, want)
		}
	}
}

func TestAsk_noResponse(t *testing.T) {
	for name, tt := range map[string]struct {
		handler http.HandlerFunc
		want    start.Reachability
	}{
		"closes the connection": {func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, start.Unresponsive},
		"another web server":    {respond("", http.StatusOK, "<html>"), start.Unresponsive},
		"JSON without a phase":  {respond("", http.StatusOK, "{}"), start.Unresponsive},
		"forbidden":             {respond("", http.StatusForbidden, "", ClusterIDHeader, "1f"), start.TLSRejected},
	} {
		if p := queryHandler(t, tt.handler); p.Reach != tt.want || p.Failure == "" {
			t.Errorf("%s: got reach %d (%q), want %d", name, p.Reach, p.Failure, tt.want)
		}
	}
}

func TestAsk_certificateIsNotAccepted(t *testing.T) {
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.TLS.MaxVersion = tls.VersionTLS12 // the alert then arrives during the handshake
	server.StartTLS()
	defer server.Close()

	trusting := server.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
	for name, tlsConfig := range map[string]*tls.Config{"by the client": {}, "by the server": trusting} {
		if p := queryPeer(t, new(net.Dialer).DialContext, tlsConfig, server.URL); p.Reach != start.TLSRejected {
			t.Errorf("%s: got reach %d (%q)", name, p.Reach, p.Failure)
		}
	}
}

func TestAsk_refusalNamesTheFormerClusters(t *testing.T) {
	const at = "2026-01-02T03:04:05Z"
	p := queryHandler(t, respond("", http.StatusForbidden, "", RecoveredFromHeader, "a,1f", RecoveredAtHeader, at))
	if want := (bootstrap.Recovered{From: []uint64{0xa, 0x1f}, At: at}); p.Reach != start.TLSRejected || !reflect.DeepEqual(p.Recovered, want) {
		t.Errorf("got %+v", p)
	}
}

func TestAsk_roundTrip(t *testing.T) {
	want := start.Answer{Status: formation.Status{Phase: formation.Blank}, Record: &start.Record{Cluster: start.Cluster{ClusterID: 3, Incarnation: "i"}}}
	p := queryHandler(t, func(w http.ResponseWriter, r *http.Request) {
		if req, ok := ReadRequest(w, r); ok && req.Member == 7 {
			WriteAnswer(w, want)
		}
	})
	if p.Reach != start.Responding || !reflect.DeepEqual(p.Answer, want) {
		t.Errorf("got %+v", p)
	}
}

func TestAsk_fallsBackToMembers(t *testing.T) {
	type facts struct {
		members                   int
		hasRun, founding, removed bool
		incarnation               string
	}

	const served, unstarted = `[{"id":2,"name":"b","peerURLs":["http://b:2380"],"clientURLs":["http://b:2379"]}]`, `[{"id":2,"peerURLs":["http://b:2380"]}]`
	for name, tt := range map[string]struct {
		handler http.HandlerFunc
		want    facts
	}{
		"no fallback": {
			respond(StatusPath, http.StatusOK, `{"phase":"member","cluster_id":31,"incarnation":"i","members":[{"ID":2}],"removed":true}`),
			facts{members: 1, removed: true, incarnation: "i"},
		},
		"etcd":             {respond("/members", http.StatusOK, served, ClusterIDHeader, "1f"), facts{members: 1}},
		"founder":          {respond("/members", http.StatusOK, unstarted, ClusterIDHeader, "1f"), facts{members: 1, founding: true}},
		"with incarnation": {respond("/members", http.StatusOK, unstarted, ClusterIDHeader, "1f", IncarnationHeader, "i"), facts{members: 1, incarnation: "i"}},
		"loading its data": {respond("/members", http.StatusServiceUnavailable, "", ClusterIDHeader, "1f", RetryHeader, "1"), facts{hasRun: true}},
	} {
		p := queryHandler(t, tt.handler)
		got := facts{len(p.Members), p.HasRun, p.Founding, p.Removed, p.Incarnation}
		if p.Reach != start.Responding || p.Phase != formation.Member || p.ClusterID != 0x1f || got != tt.want {
			t.Errorf("%s: got %+v", name, p)
		}
	}
}
