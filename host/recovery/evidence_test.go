package recovery

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
)

// peer returns the URL of a host that sends only its status, and otherwise responds as one that is starting.
func peer(t *testing.T, r start.Answer) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Path != host.StatusPath || r.Phase == "" {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		host.WriteAnswer(w, r)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func newStoppedMember(t *testing.T, listed string) stoppedMember {
	t.Helper()
	cfg := config.NewConfig()
	cfg.DataDir = t.TempDir()
	cfg.DiscoveryExec = "echo " + strings.TrimPrefix(listed, "http://")
	cfg.InitialClusterState = config.ClusterStateExisting
	h, err := host.New(cfg, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	h.SetIdentity(datadir.Identity{ClusterID: 7, MemberID: 1, PeerURLs: []string{unusedURL(t)}})
	return stoppedMember{h}
}

func TestSurvivors_candidatesAndDiscovery(t *testing.T) {
	member := formation.Status{Phase: formation.Member}
	ours := start.Cluster{ClusterID: 7}

	for name, c := range map[string]struct {
		response start.Answer
		running  bool // at the address of a known member
		found    int  // at another address
		refusal  string
	}{
		"blank host":      {response: start.Answer{Status: formation.Status{Phase: formation.Blank}}},
		"standby":         {response: start.Answer{Status: formation.Status{Phase: formation.Joining}}},
		"no status":       {running: true, refusal: "cannot tell"},
		"member":          {response: start.Answer{Status: member, Cluster: ours, HasRun: true, Member: 9}, running: true, found: 1, refusal: "does not report its log position"},
		"another cluster": {response: start.Answer{Status: member, Cluster: start.Cluster{ClusterID: 8}, HasRun: true, Member: 9}},
		"replacement":     {response: start.Answer{Status: member, Cluster: ours, HasRun: true, Member: 9, Removed: true}, running: true, found: 1, refusal: "was removed"},
	} {
		t.Run(name, func(t *testing.T) {
			url := peer(t, c.response)
			m := newStoppedMember(t, url)
			gather := func(known ...bootstrap.Member) start.Evidence {
				e := m.Evidence()
				e.Recovery = new(start.Recovery)
				e.Dir.Peers = known
				e.Discovery = m.LookUp(t.Context())
				if err := m.queryPeers(t.Context(), &e); err != nil {
					t.Fatal(err)
				}
				return e
			}

			if e := gather(bootstrap.Member{ID: 9, PeerURLs: []string{url}}); (len(e.Recovery.Survivors) > 0) != c.running {
				t.Errorf("got %+v", e.Recovery.Survivors)
			}

			e := gather()
			step := start.Decide(e)
			if len(e.Recovery.Survivors) != c.found || (step.Action == start.Recover) != (c.refusal == "") || !strings.Contains(step.Problem.Reason, c.refusal) {
				t.Errorf("got %+v, %v", e.Recovery.Survivors, step.Problem)
			}
		})
	}
}
