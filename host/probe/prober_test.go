package probe

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/testkit"
)

const clusterID = 0xc1

// cluster is a set of peer ports that list the same members.
type cluster struct{ members []host.ListedMember }

// add adds a member, and returns it as an initial one. It is running if it has a name.
func (c *cluster) add(t *testing.T, name string) bootstrap.Member {
	m := bootstrap.Member{ID: uint64(len(c.members) + 1), Name: name, PeerURLs: closedPort(t)}
	if name != "" {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/members" {
				http.NotFound(w, r)
				return
			}
			w.Header().Set(host.ClusterIDHeader, strconv.FormatUint(clusterID, 16))
			_ = json.NewEncoder(w).Encode(c.members)
		}))
		t.Cleanup(server.Close)
		m.PeerURLs = []string{server.URL}
	}
	c.members = append(c.members, host.ListedMember{ID: m.ID, Name: name, PeerURLs: m.PeerURLs})
	return m
}

func closedPort(t *testing.T) []string { return []string{"http://" + testkit.Addr(t)} }

// diagnose runs the doctor on the directory of member 1, and returns the results by check.
func diagnose(t *testing.T, cfg config.Config, peerURLs []string, initial ...bootstrap.Member) map[string]doctor.Result {
	t.Helper()
	cfg.DataDir = t.TempDir()
	cfg.ListenPeerURLs = config.MustParseURLs("http://127.0.0.1:0")
	cfg.ListenClientURLs = config.MustParseURLs("http://127.0.0.1:0")
	cfg.AdvertiseClientURLs = cfg.ListenClientURLs

	id := datadir.Identity{Format: datadir.Format, ClusterID: clusterID, MemberID: 1, Name: "m1", PeerURLs: peerURLs, Members: initial, Started: true}
	dir := datadir.At(cfg.DataDir, "")
	testkit.Must(t, dir.Save(id))
	testkit.Must(t, os.WriteFile(dir.StatePath(), []byte("x"), 0o600))

	p := New(t.Context(), cfg, false)
	results := map[string]doctor.Result{}
	for _, r := range doctor.Run(t.Context(), doctor.Command, doctor.Patient{Host: p, Members: p.Members}) {
		results[r.Check] = r
	}
	return results
}

// The running cluster's members count, not those of the first start. One that was added and has
// never started is not a failure.
func TestProber_membersThatJoinedLater(t *testing.T) {
	var c cluster
	m1 := c.add(t, "m1")
	m2 := c.add(t, "m2")
	c.add(t, "m3")
	c.add(t, "")
	removed := bootstrap.Member{ID: 9, Name: "removed", PeerURLs: closedPort(t)}
	if r := diagnose(t, config.NewConfig(), m1.PeerURLs, m1, m2)["members"]; r.State != doctor.OK || !strings.Contains(r.Note, "3 of 3") {
		t.Errorf("got %+v", r)
	}
	if r := diagnose(t, config.NewConfig(), m1.PeerURLs, m1, removed)["peers"]; !strings.Contains(r.Note, "m3=") || strings.Contains(r.Note, "removed") {
		t.Errorf("got %+v", r)
	}
}

// A member with port 0 is found at the port of its last start. If it is not there, the doctor
// cannot tell whether it is running.
func TestProber_portZero(t *testing.T) {
	var c cluster
	current := c.add(t, "m1").PeerURLs
	first := bootstrap.Member{ID: 1, Name: "m1", PeerURLs: closedPort(t)}

	for _, advertise := range []string{"", "http://127.0.0.1:0"} {
		cfg := config.NewConfig()
		cfg.AdvertisePeerURLs = config.MustParseURLs(advertise)
		for _, r := range diagnose(t, cfg, current, first) {
			if r.State == doctor.Failed || r.State == doctor.Unknown {
				t.Errorf("advertising %q, running: %+v", advertise, r)
			}
		}

		results := diagnose(t, cfg, closedPort(t), first)
		if r := results["service"]; r.State != doctor.Unknown || !strings.Contains(r.Note, "--endpoints") {
			t.Errorf("advertising %q, not found: %+v", advertise, r)
		}
		for _, r := range results {
			if r.State == doctor.Failed {
				t.Errorf("advertising %q, not found: %+v", advertise, r)
			}
		}
	}
}
