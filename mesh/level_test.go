package mesh

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/base/feature"
)

func TestCheckLevel(t *testing.T) {
	const next = feature.OldestServed + 1
	for _, c := range []struct {
		name            string
		stated, cluster uint32
		pair            uint64
		wantRefusal     string
	}{
		{name: "0.5.0 beside old data", cluster: 8, wantRefusal: "runs version 0.5.0 or older"},
		{name: "0.5.0 before the state is open", wantRefusal: "runs version 0.5.0 or older"},
		{name: "0.8.0 before the raise", pair: 1, cluster: 1},
		{name: "0.8.0 during an upgrade", pair: 1, cluster: feature.OldestServed},
		{name: "0.8.0 after an upgrade", pair: 1, cluster: next, wantRefusal: "supports feature level 9, and the cluster is at level 10"},
		{name: "the cluster's level", stated: next, pair: 1, cluster: next},
		{name: "a later version", stated: next + 1, pair: 1, cluster: next},
	} {
		m := &Mesh{cfg: Config{ClusterLevel: func() uint32 { return c.cluster }}}
		err := m.checkLevel(2, levelOf(c.stated, c.pair))
		if (err != nil) != (c.wantRefusal != "") || (err != nil && !strings.Contains(err.Error(), c.wantRefusal)) {
			t.Errorf("%s: got %v, want %q", c.name, err, c.wantRefusal)
		}
	}
}
