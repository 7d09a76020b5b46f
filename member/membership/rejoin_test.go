package membership

import (
	"context"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/base/feature"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/member/autopilot"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// withOwnMembers returns a leader whose third member is down.
func withOwnMembers(t *testing.T, level uint32) (*Manager, *fakeHost) {
	m, h := newCluster(t, "VVd")
	h.apply(fsm.KindFeatureLevel, &conclavepb.FeatureLevel{Level: level})
	m.cfg.Autopilot = &autopilot.Options{OwnMembers: true}
	m.cfg.ProposeRejoin = func(_ context.Context, r *conclavepb.Rejoin) error {
		if level < fsm.LevelOf(fsm.KindRejoin) {
			t.Errorf("a mark was proposed at level %d", level)
		}
		h.apply(fsm.KindRejoin, r)
		return nil
	}
	return m, h
}

func TestRefusal_hosts(t *testing.T) {
	withToken := hostAt(9)
	withToken.ID = 9
	withSecondURL := hostAt(3)
	withSecondURL.PeerURLs = append(withSecondURL.PeerURLs, peerURL(9))

	for _, tt := range []struct {
		name  string
		level uint32
		host  autopilot.Host
		want  string
	}{
		{"a member's host", feature.Rejoin, hostAt(3), ""},
		{"a member's host before the upgrade is finished", feature.Rejoin - 1, hostAt(3), "conclave member readmit 3"},
		{"a new host", feature.Rejoin, hostAt(9), "conclave member add m9 --peer-urls=" + peerURL(9)},
		{"a new host with a join token", feature.Rejoin, withToken, ""},
		{"a member's host with another URL", feature.Rejoin, withSecondURL, "it is new"},
	} {
		m, _ := withOwnMembers(t, tt.level)
		c := autopilot.Cluster{Members: make([]autopilot.Member, 1), Hosts: []autopilot.Host{tt.host}}
		m.listOwnMembers(&c)

		got := c.Hosts[0]
		if !c.Members[0].Listed || got.Listed != (tt.want == "") || !strings.Contains(got.Refusal, tt.want) {
			t.Errorf("%s: %+v", tt.name, c)
		}
	}
}

func TestRefusal_afterARemoval(t *testing.T) {
	const byAutopilot, byOperator = true, false
	for _, tt := range []struct {
		name     string
		level    uint32
		attempts []bool // only the last one succeeds
		listed   bool
	}{
		{"by autopilot", feature.Rejoin, []bool{byAutopilot}, true},
		{"by an operator", feature.Rejoin, []bool{byOperator}, false},
		{"by an operator, after autopilot has failed", feature.Rejoin, []bool{byAutopilot, byOperator}, false},
		{"before the upgrade is finished", feature.Rejoin - 1, []bool{byAutopilot}, false},
	} {
		m, h := withOwnMembers(t, tt.level)
		for _, automatic := range tt.attempts {
			testkit.Must(t, m.markRemoval(t.Context(), raftstore.Change{Op: raftstore.OpRemove, ID: 3, Automatic: automatic}))
		}
		h.configure("VV")

		if refusal := m.Refusal(hostAt(3)); (refusal == "") != tt.listed {
			t.Errorf("%s: the refusal is %q", tt.name, refusal)
		}
	}
}
