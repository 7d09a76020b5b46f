package membership

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/member/autopilot"
)

func withAutopilot(t *testing.T, spec string) (*Manager, *fakeHost) {
	m, h := newCluster(t, spec)
	m.cfg.Autopilot = new(autopilot.Options)
	return m, h
}

// hostAt is a host at the address of a member ID.
func hostAt(id uint64) autopilot.Host {
	return autopilot.Host{Name: fmt.Sprint("m", id), PeerURLs: []string{peerURL(id)}}
}

func TestStandbys_whichRequestsCount(t *testing.T) {
	m, h := withAutopilot(t, "VVduL")
	h.configure("VVdu")

	for _, tt := range []struct {
		name            string
		at, id, refused uint64
		counts          bool
		replaces        uint64
	}{
		{name: "a new host", at: 9, counts: true},
		{name: "a connected member", at: 2},
		{name: "a wiped member", at: 3, counts: true, replaces: 3},
		{name: "a host that was added", at: 4},
		{name: "a host that cannot use the added ID", at: 4, refused: 4, counts: true, replaces: 4},
		{name: "a token for the added ID", at: 4, id: 4},
		{name: "a token for another ID", at: 4, id: 8, counts: true, replaces: 4},
		{name: "a token for a removed ID", at: 9, id: 5},
	} {
		host := hostAt(tt.at)
		host.ID = tt.id
		host.Refused = tt.refused
		m.Request(host)

		got := m.standbys(time.Time{})
		if (len(got) == 1) != tt.counts || (tt.counts && got[0].Replaces != tt.replaces) {
			t.Errorf("%s: the standbys are %+v", tt.name, got)
		}
		if got := m.standbys(time.Now().Add(2 * requestLifetime)); len(got) > 0 {
			t.Errorf("%s: the request does not expire", tt.name)
		}
	}
}

// A host's last request precedes its start. It must not later look like that of a wiped host, even if
// the member is added, starts and stops between two steps of the Reconciler.
func TestStandbys_requestBeforeTheStart(t *testing.T) {
	for _, before := range []string{"VV", "VVu"} {
		m, h := withAutopilot(t, before)
		m.Request(hostAt(3))
		h.configure("VVd")
		if got := m.standbys(time.Time{}); len(got) > 0 {
			t.Errorf("after %s: the standbys are %+v", before, got)
		}
	}
}

func TestStandbys_requestOutlastsTheReplacedMember(t *testing.T) {
	m, h := withAutopilot(t, "VVd")
	m.Request(hostAt(3))
	h.configure("VV")
	if got := m.standbys(time.Time{}); len(got) != 1 || got[0].Replaces != 0 || !got[0].Removed {
		t.Errorf("the standbys are %+v", got)
	}
}

func TestStandbys_credentialsNoLongerValid(t *testing.T) {
	m, _ := withAutopilot(t, "VV")
	host := hostAt(3)
	valid := true
	host.Valid = func() bool { return valid }
	m.Request(host)
	got := m.standbys(time.Time{})
	if len(got) != 1 {
		t.Fatalf("the standbys are %+v", got)
	}

	valid = false
	if got := m.standbys(time.Time{}); len(got) > 0 {
		t.Errorf("the standbys are %+v", got)
	}

	err := m.NewReconciler().act(t.Context(), 1, &autopilot.Action{Kind: autopilot.Add, Host: got[0]})
	if err == nil || !strings.Contains(err.Error(), "no longer valid") {
		t.Errorf("adding the host: %v", err)
	}
}

func TestStandbys_boundedAndSorted(t *testing.T) {
	m, _ := newCluster(t, "V")
	if m.Request(hostAt(2)); len(m.standbys(time.Time{})) > 0 {
		t.Error("a member without autopilot keeps requests")
	}

	m.cfg.Autopilot = new(autopilot.Options)
	for id := range uint64(maxRequests + 5) {
		m.Request(hostAt(id + 2))
	}
	if got := m.standbys(time.Time{}); len(got) != maxRequests || got[0].Name != "m2" || got[8].Name != "m10" {
		t.Errorf("the standbys are %+v", got)
	}
}

func TestReconciler_discover(t *testing.T) {
	m, h := withAutopilot(t, "VVd")
	for _, tt := range []struct {
		name   string
		answer []string
		err    error
		listed []bool // the members, then the host
	}{
		{"a member has left", []string{peerURL(1), "http://M2:2380", peerURL(9)}, nil, []bool{true, true, false, true}},
		{"addresses say nothing about names", []string{"http://10.0.0.1:2380"}, nil, []bool{true, true, true, false}},
		{"an empty answer", nil, nil, []bool{false, false, false, false}},
		{"a failure", []string{peerURL(1), peerURL(9)}, errors.New("timeout"), []bool{false, false, false, false}},
	} {
		m.cfg.Autopilot.Discover = func() ([]string, error) { return tt.answer, tt.err }
		c := autopilot.Cluster{Size: 3, Members: make([]autopilot.Member, 3), Hosts: []autopilot.Host{hostAt(9)}}
		m.NewReconciler().discover(&c, h.View().Members)

		got := []bool{c.Members[0].Listed, c.Members[1].Listed, c.Members[2].Listed, c.Hosts[0].Listed}
		if !slices.Equal(got, tt.listed) || (c.DiscoveryError != "") != (tt.err != nil || tt.answer == nil) {
			t.Errorf("%s: listed %v, failure %q", tt.name, got, c.DiscoveryError)
		}
	}
}

// Without autopilot, only --replace-dead-after fills the place of a removed voter.
func TestReconciler_sizeAfterARemoval(t *testing.T) {
	m, h := newCluster(t, "VVVL")
	removal := h.index + 1
	h.configure("VV-L")
	for deadAfter, want := range map[time.Duration]int{0: 2, time.Minute: 3} {
		m.cfg.ReplaceDeadAfter = deadAfter
		if got, err := m.NewReconciler().size(t.Context(), h.View(), removal, 2); got != want || err != nil {
			t.Errorf("--replace-dead-after %s: size %d, %v; want %d", deadAfter, got, err, want)
		}
	}
}
