package start_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	. "github.com/conclave-kv/conclave/bootstrap/start" //nolint:staticcheck,revive // as in decide_test.go
	"github.com/conclave-kv/conclave/internal/base/problem"
)

func TestRemovedHost_isToldOfItsRecord(t *testing.T) {
	const path = "/etc/conclave/membership/a.json"
	for _, tt := range []struct {
		name   string
		change func(*Evidence)
		told   bool
	}{
		{"a list of its own", func(*Evidence) {}, true},
		{"discovery of its own", func(e *Evidence) { e.Settings.NeedsConsent = true }, true},
		{"the cluster is listed", func(e *Evidence) { e.Discovery.URLs = []string{urlA, urlB} }, false},
		{"discovery fails", func(e *Evidence) { e.Discovery.Failure = "timeout" }, false},
		{"it is to join", func(e *Evidence) { e.Settings.Existing = true }, false},
		{"it is still a member", func(e *Evidence) { e.Peers[0].ListedAs = membersABC[0] }, false},
	} {
		e := emptyHost()
		e.Discovery.URLs = []string{urlA}
		e.Record = &Record{Cluster: ourCluster, Peers: membersABC[1:], Path: path}
		e.Peers[0] = servingPeer(urlB, 2, ourCluster)
		tt.change(&e)

		step := Decide(e)
		if step.Action != Wait && step.Action != Refuse {
			t.Errorf("%s: the host starts, with action %d", tt.name, step.Action)
		}
		p, _ := problem.From(fmt.Errorf("start: %w", step.Problem))
		suggestsReset := slices.ContainsFunc(p.Remedies, func(r problem.Remedy) bool {
			return strings.Contains(r.Text, path) && r.CommandLine([]string{"--context", "x"}) == "conclave reset --forget-cluster"
		})
		if suggestsReset != tt.told {
			t.Errorf("%s: told = %t in %v", tt.name, suggestsReset, p)
		}
	}
}
