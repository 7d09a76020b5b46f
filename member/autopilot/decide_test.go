package autopilot

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// clusterOf returns a settled cluster that its first member leads. Each word of spec is a name, followed by
// traits after colons. The first letter of a name says what it is: a voter, a learner, a pending voter or
// a waiting host. Without traits, it is listed and has been healthy for long.
func clusterOf(t *testing.T, size int, spec string) Cluster {
	c := Cluster{Leader: 1, Size: size, SinceChange: time.Hour}
	for i, word := range strings.Fields(spec) {
		traits := strings.Split(word, ":")
		m := Member{
			ID: uint64(i + 1), Name: traits[0], Role: map[byte]Role{'l': Learner, 'p': Pending}[word[0]],
			Started: true, Connected: true, Ready: true, Listed: true, Stable: time.Hour,
		}
		h := Host{Name: m.Name, PeerURLs: []string{m.Name}}
		for _, trait := range traits[1:] {
			setTrait(t, &m, &h, trait)
		}

		if h.Zone, h.Listed = m.Zone, m.Listed; word[0] == 'h' {
			c.Hosts = append(c.Hosts, h)
		} else {
			c.Members = append(c.Members, m)
		}
	}
	return c
}

func setTrait(t *testing.T, m *Member, h *Host, trait string) {
	name, value, _ := strings.Cut(trait, "=")
	d, _ := time.ParseDuration(value) // not every value is a duration

	switch name {
	case "down":
		m.Connected = false
		m.Ready = false
		m.Stable = 0
		m.Down = d
		m.Unready = d
	case "behind", "full":
		m.Ready = false
		m.Stable = 0
		m.Unready = d
		m.Full = name == "full"
	case "stable":
		m.Stable = d
	case "unlisted":
		m.Listed = false
		m.Unlisted = d
	case "refused":
		m.Listed = false
		h.Refusal = "it is new"
	case "witness":
		m.Witness = "v2 is still connected to it"
	case "unstarted":
		m.Started = false
	case "a", "b", "c":
		m.Zone = name
	case "preferred":
		m.Priority++
	case "led":
		m.Terms++
	case "added":
		h.Additions++
	case "wiped": // it has the address of the third member
		h.Replaces = 3
	default:
		t.Fatalf("unknown trait %q", trait)
	}
}

type decision struct {
	size int
	spec string
	// want is the kind and the name of an action, "" for nothing to do, or a part of the reason to wait.
	want string
}

func checkDecisions(t *testing.T, p Policy, edit func(*Cluster), decisions []decision) {
	t.Helper()
	for _, tt := range decisions {
		c := clusterOf(t, tt.size, tt.spec)
		edit(&c)
		a := Decide(p, c)
		matches := string(a.Kind)+" "+a.Name() == tt.want
		if a.Kind == Wait {
			// A reason to wait must not satisfy a case that expects an action.
			matches = strings.Contains(a.Reason, tt.want) && (a.Reason == "") == (tt.want == "") &&
				!slices.Contains([]Kind{Add, Promote, Remove}, Kind(strings.Split(tt.want, " ")[0]))
		}
		if !matches {
			t.Errorf("size %d, %s: got %q %s (%s), want %q", tt.size, tt.spec, a.Kind, a.Name(), a.Reason, tt.want)
		}
	}
}

func unchanged(*Cluster) {}

func autopilotPolicy() Policy { return NewPolicy(true, 0, time.Second, 1) }

func TestDecide_grows(t *testing.T) {
	checkDecisions(t, autopilotPolicy(), unchanged, []decision{
		{3, "v1 v2 v3", ""},
		{3, "v1 v2 v3 l1 h1", ""},
		{5, "v1 v2 v3", "3 of 5 voters"},
		{5, "v1 v2 v3 h10 h9", "add h9"},
		{5, "v1 v2 v3 h1:added h2", "add h2"},
		{5, "v1 v2 v3 h1:unlisted", "does not list h1"},
		{5, "v1 v2 v3 l1:stable=4s", "catch up and be stable"},
		{5, "v1 v2 v3 l1:stable=5s", "promote l1"},
		{5, "v1 v2 v3 l1:unlisted=1s l2", "promote l2"},
		{5, "v1 v2 v3:down=1s l1", "the quorum would depend on it"},
		{3, "v1 l1", "promote l1"},
		{3, "v1 v2 p1:behind l1", ""},
		{3, "v1 v2 v3 l1:down=59s h1", ""},
		{3, "v1 v2 v3 l1:down=1m h1", "remove l1"},
		{3, "v1 v2 v3 l1:behind=59m h1", ""},
		{3, "v1 v2 v3 l1:behind=1h h1", "remove l1"},
		{3, "v1 v2 v3 l1:full=1m h1", "remove l1"},
		{3, "v1 v2 v3 l1:full=1h", ""},
	})
}

// With Options.OwnMembers, every member is listed, and the leader says why a host is not.
func TestDecide_ownMembers(t *testing.T) {
	checkDecisions(t, autopilotPolicy(), unchanged, []decision{
		{3, "v1 v2 v3:down=24h", "no standby to replace it"},
		{3, "v1 v2 v3:down=24h h1:refused", "no standby to replace it"},
		{3, "v1 v2 v3:down=1s h3:wiped:refused", "no standby to replace it"},
		{3, "v1 v2 v3:down=1s h3:wiped", "remove v3"},
		{3, "v1 v2 h3:refused", "h3 asks to join, but it is new"},
		{3, "v1 v2 h1:refused h3", "add h3"},
	})
}

func TestDecide_reportsFailingDiscovery(t *testing.T) {
	checkDecisions(t, autopilotPolicy(), func(c *Cluster) { c.DiscoveryError = "SERVFAIL" }, []decision{
		{3, "v1 v2 v3 l1", "discovery fails: SERVFAIL"},
		{3, "v1 v2 v3:down=1h", "no standby to replace it; discovery fails: SERVFAIL"},
	})
}

func TestDecide_replaces(t *testing.T) {
	checkDecisions(t, autopilotPolicy(), unchanged, []decision{
		{3, "v1 v2 v3:down=59s l1", "unless it returns within 1m"},
		{3, "v1 v2 v3:down=1m l1", "remove v3"},
		{3, "v1 v2 v3:down=1h", "no standby"},
		{3, "v1 v2 v3:down=1h l1:behind", "waiting for l1"},
		{3, "v1 v2 v3:down=1h l1:down=1s", "no standby"},
		{3, "v1 v2 v3:down=1h:witness l1", "v2 is still connected"},
		{3, "v1 v2:behind v3:down=1h l1", "until a quorum"},
		{5, "v1 v2 v3 v4:down=1h:witness v5:down=1m l1", "remove v5"},
		{3, "v1 v2 p1:down=1m l1", "remove p1"},
		{3, "v1 v2 v3:down=5s:unlisted=5s l1", "remove v3"},
		{3, "v1 v2 v3:down=5s:unlisted=4s l1", "unless it returns"},
		{3, "v1 v2 v3:down=5s:unlisted=5s:unstarted l1", "unless it returns"},
		{3, "v1 v2 v3:down=1h:unlisted=59s", "no standby"},
		{3, "v1 v2 v3:down=1m:unlisted=1m", "remove v3"},
		{3, "v1 v2 v3:unlisted=1h l1", ""},
		{3, "v1 v2 v3 l1:down=1h:unlisted=1h", "remove l1"},
		{3, "v1 v2 v3 l1:down=1h:unlisted=1h:unstarted", ""},
		{3, "v1 v2 v3:down h3:wiped", "remove v3"},
		{3, "v1 v2 v3:down h3:wiped:unlisted", "no standby"},
		{3, "v1 v2 v3:down:witness h3:wiped", "still connected"},
		{3, "v1 v2:down v3:down h3:wiped", "until a quorum"},
	})
}

func TestDecide_shrinksAndSpreads(t *testing.T) {
	checkDecisions(t, autopilotPolicy(), unchanged, []decision{
		{3, "v1 v2 v10 v9", "remove v10"},
		{3, "v1 v2 v3 v4:preferred", "remove v3"},
		{3, "v1:a v2:a v3:b v4:c", "remove v2"},
		{3, "v1:a v2:a v3:b:unlisted=1s v4:c", "remove v3"},
		{3, "v1 v2:down=5s v3:unlisted=1h v4", "remove v2"},
		{3, "v1 v2:stable=4s v3 v4", "waiting for v2 to be stable"},
		{3, "v1:a v2:a v3:b l1:c", "promote l1"},
		{3, "v1:a v2:a v3:b l1:b", ""},
		{3, "v1:a v2:a v3:b l1", ""},
		{3, "v1:a v2:a v3 l1:c", ""},
		{3, "v1:a v2:a v3:b:behind l1:c", ""},
		{3, "v1:a v2:a v3:b l1:c:unlisted=1s", ""},
		{3, "v1:a v2:a v3:b l1:b h1:c", "remove l1"},
		{3, "v1:a v2:b l1:a l2:c", "promote l2"},
		{3, "v1:a v2:b h1:a h2:c", "add h2"},
	})
	checkDecisions(t, autopilotPolicy(), func(c *Cluster) { c.Provisional = true }, []decision{
		{3, "v1:a v2:a v3:b l1:c", ""},
		{3, "v1:a v2:a v3:b l1:b h1:c", ""},
		{3, "v1:a v2:a l1:c", "promote l1"},
	})
}

func TestDecide_limitsTheRate(t *testing.T) {
	checkDecisions(t, autopilotPolicy(), func(c *Cluster) { c.SinceChange = time.Second - 1 }, []decision{{3, "v1 v2 l1", Pausing}, {3, "v1 v2 v3", ""}})
	checkDecisions(t, autopilotPolicy(), func(c *Cluster) { c.Additions = MaxAdditions }, []decision{
		{3, "v1 v2 h1", "the limit is"},
		{3, "v1 v2 v3 l1:down=1h h1", "the limit is"},
		{3, "v1 v2 l1 h1", "promote l1"},
	})
}

func TestDecide_withoutAutopilot(t *testing.T) {
	checkDecisions(t, NewPolicy(false, time.Minute, time.Second, 1), unchanged, []decision{
		{3, "v1 v2 v3:down=1m l1", "remove v3"},
		{3, "v1 v2 l1", "promote l1"},
		{3, "v1 v2 v3:down=59s:unlisted=1h l1", "unless it returns"},
		{3, "v1 v2 p1:down=1h l1", ""},
		{3, "v1 v2 v3 v4 h1", ""},
	})
	checkDecisions(t, NewPolicy(false, 0, time.Second, 1), unchanged, []decision{
		{3, "v1 v2 v3:down=1h l1", ""},
		{3, "v1 v2:preferred v3:preferred:preferred", "transfer-leadership v3"},
		{3, "v1:preferred v2:preferred v3", ""},
		{3, "v1 v2 v3:preferred:behind l1:preferred", ""},
		{3, "v1 v2 v3:preferred:stable=9s", ""},
		{3, "v1 v2 v3:preferred:stable=10s", "transfer-leadership v3"},
		{3, "v1 v2 v3:preferred:stable=39s:led:led", ""},
		{3, "v1 v2 v3:preferred:stable=40s:led:led", "transfer-leadership v3"},
		{3, "v1 v2 v3:preferred" + strings.Repeat(":led", 70), "transfer-leadership v3"},
	})
}
