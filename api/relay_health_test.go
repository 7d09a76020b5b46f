package api

import (
	"net/http"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member"
)

// A member of a cluster that follows another one is ready only while it can serve clients. It is
// alive throughout, because a restart would not help.
func TestRelay_health(t *testing.T) {
	t.Parallel()
	f := start(t, "http", nil)
	expect := func(path string, code int, text string) {
		t.Helper()
		if got, body, _ := get(t, http.MethodGet, f.metrics[0].Host, path); got != code || !strings.Contains(body, text) {
			t.Errorf("%s: %d %q, want %d and %q", path, got, body, code, text)
		}
	}

	for _, phase := range []conclavepb.FollowPhase{conclavepb.FollowPhase_FOLLOW_PHASE_COPYING, conclavepb.FollowPhase_FOLLOW_PHASE_LEVEL} {
		f.backend.following.Store(&member.Following{Name: "old:2379", Phase: phase})
		expect("/readyz", http.StatusServiceUnavailable, `follows old:2379, and "conclave follow" is not connected`)
		expect("/health", http.StatusServiceUnavailable, "follows old:2379")
		expect("/livez", http.StatusOK, "ok")
	}

	p := startReplicator(t, f)
	go func() {
		for q := range p.requests {
			p.respond(q, &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: 1}})
		}
	}()

	expect("/readyz", http.StatusOK, "ok")
	expect("/health", http.StatusOK, "true")
}
