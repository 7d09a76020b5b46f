package probe

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/start"
)

func TestNameRestore(t *testing.T) {
	successor := start.Cluster{Incarnation: "new", Ancestors: []string{"old"}}
	other := start.Problem{Cause: start.OtherCluster, Reason: "a different cluster", Remedies: []start.Remedy{{Fix: start.FixSettings}, {Fix: start.SetAside}}}

	for name, tt := range map[string]struct {
		peer start.Answer
		want bool
	}{
		"restored":  {start.Answer{Cluster: successor}, true},
		"recovered": {start.Answer{Cluster: successor, Recovered: bootstrap.Recovered{From: []uint64{1}}}, false},
		"unrelated": {start.Answer{Cluster: start.Cluster{Incarnation: "new"}}, false},
	} {
		ev := start.Evidence{
			Dir:   start.Directory{Content: start.Member, Cluster: start.Cluster{Incarnation: "old"}},
			Peers: []start.Peer{{Answer: tt.peer}},
		}

		p := nameRestore(ev, other)
		named := strings.Contains(p.Reason, "left out of a restore")
		blamesVolumes := p.Remedies[0].Fix == start.FixSettings
		if named != tt.want || blamesVolumes == tt.want {
			t.Errorf("%s: %+v", name, p)
		}
	}
}
