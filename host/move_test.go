package host

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// This machine has none of the addresses, so each counts as lost.
func TestCompleteURLs_clientURLsFollowAMove(t *testing.T) {
	const old, moved = "https://203.0.113.1:2379", "https://203.0.113.2:2379"

	for name, c := range map[string]struct {
		flags, stored string
		updates       []string // hosts of the peer URL in the membership, or "restart" for a start that keeps the client URL
		want          string
	}{
		"not moved":        {stored: old, updates: []string{"203.0.113.1"}, want: old},
		"by flag":          {flags: "peer=https://203.0.113.2:2380", stored: old, want: moved},
		"by member update": {stored: old, updates: []string{"203.0.113.2"}, want: moved},
		"by two updates":   {stored: old, updates: []string{"203.0.113.9", "203.0.113.2"}, want: moved},
		"a second time":    {stored: "https://203.0.113.9:2379", updates: []string{"203.0.113.9", "restart", "203.0.113.2"}, want: moved},
		"to a name":        {stored: old, updates: []string{"m1.test"}, want: "https://m1.test:2379"},
		"long ago":         {stored: old, updates: []string{"203.0.113.2", "restart", "203.0.113.2"}, want: old},
		"client flag":      {flags: "client=" + old, stored: old, updates: []string{"203.0.113.2"}, want: old},
		"another network":  {stored: "https://198.51.100.1:2379", updates: []string{"203.0.113.2"}, want: "https://198.51.100.1:2379"},
	} {
		h := registryHost(t, c.flags)
		h.SetIdentity(datadir.Identity{
			Started: true, Name: "m1", PeerURLs: []string{"https://203.0.113.1:2380"}, PeerFlag: new(""), ClientURLs: []string{c.stored},
		})
		h.Fresh = false

		for _, update := range c.updates {
			if update == "restart" {
				testkit.Must(t, h.RecordStarted(true))
			} else {
				h.RecordMove([]string{"https://" + update + ":2380"})
			}
		}

		h.SetIdentity(h.Recorded())
		testkit.Must(t, h.CompleteURLs(t.Context(), func(string) {}))
		if got := strings.Join(h.ID.ClientURLs, ","); got != c.want {
			t.Errorf("%s: advertises %s, want %s", name, got, c.want)
		}
	}
}
