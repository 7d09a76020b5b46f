package restore

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

var schedules = flag.Int("schedules", 300, "number of seeded schedules of TestDecide_simulation")

func TestDecide(t *testing.T) {
	older := Offer{Text: "older", Revision: 5}
	newer := Offer{Text: "newer", Revision: 9}
	empty := Status{Phase: Empty}
	absent := Status{Phase: Absent}
	with := func(phase Phase, o Offer, state string) Status {
		s := Status{Phase: phase, Offer: o, State: state}
		if state != "" {
			s.Own = new(OldData)
		}
		return s
	}
	at := func(t int64) Status { return Status{Host: fmt.Sprint("m", t), Phase: Empty, Time: t} }
	built := with(Empty, newer, "s")

	for name, c := range map[string]struct {
		self     Status
		peers    []Status
		majority bool
		want     Action
		reason   string
	}{
		"alone":                       {empty, nil, false, List, ""},
		"all empty":                   {empty, []Status{empty, empty}, false, List, ""},
		"one absent":                  {empty, []Status{empty, absent}, false, Wait, "--restore-majority"},
		"one absent, named":           {empty, []Status{empty, absent}, true, List, ""},
		"minority, named":             {empty, []Status{absent, absent}, true, Wait, "1 of 3"},
		"half, named":                 {empty, []Status{empty, absent, absent}, true, Wait, "2 of 4"},
		"absent before the commit":    {built, []Status{built, absent}, false, Wait, "2 of 3"},
		"member":                      {empty, []Status{absent, {Phase: Member}}, false, Join, "existing cluster"},
		"member before the commit":    {built, []Status{built, {Phase: Member}}, true, Join, ""},
		"member after a failure":      {Status{Phase: Failed}, []Status{{Phase: Failed}, {Phase: Member}}, true, Join, ""},
		"unidentified, named":         {built, []Status{built, {Phase: Other}}, true, Wait, "may have data"},
		"phase of a later version":    {built, []Status{built, {Phase: "later"}}, true, Wait, "may have data"},
		"other flags":                 {empty, []Status{empty, {Phase: Empty, Settings: "x"}}, true, Wait, "same flags"},
		"failed peer":                 {empty, []Status{absent, {Phase: Failed, Reason: "wrong key"}}, false, Fail, "wrong key"},
		"failed, peer does not know":  {Status{Phase: Failed}, []Status{empty, absent}, false, Wait, ""},
		"failed, all know":            {Status{Phase: Failed, Reason: "own"}, []Status{{Phase: Failed}, absent}, false, Fail, "own"},
		"earlier time":                {Status{Phase: Empty, Time: 9, Relative: true}, []Status{{Phase: Empty, Time: 8}}, false, Retime, ""},
		"later time":                  {Status{Phase: Empty, Time: 8, Relative: true}, []Status{{Phase: Empty, Time: 9}}, false, List, ""},
		"time of a restored host":     {Status{Phase: Empty, Time: 8, Relative: true}, []Status{{Phase: Restored, Time: 9}}, false, Retime, ""},
		"earlier reading":             {at(9), []Status{at(9), at(8)}, false, Refuse, "as 1970-01-01T00:00:09Z, but m8 reads it as 1970-01-01T00:00:08Z"},
		"later reading":               {at(8), []Status{at(9)}, false, Refuse, "m8 reads --restore-to"},
		"reading of a restored host":  {at(8), []Status{{Phase: Restored, Time: 9}}, false, Refuse, "conclave reset"},
		"same reading":                {at(8), []Status{at(8)}, false, List, ""},
		"peer has no reading":         {at(8), []Status{empty}, false, Wait, "has not read"},
		"own time is invalid":         {empty, []Status{at(8)}, false, List, ""},
		"peer has not listed":         {with(Empty, newer, ""), []Status{empty}, false, Wait, "listing"},
		"own listing is stale":        {with(Empty, older, ""), []Status{built}, false, List, "user must be able to read them"},
		"stale, peer restored":        {with(Empty, older, ""), []Status{with(Restored, newer, "s")}, false, List, ""},
		"peer restored older backups": {built, []Status{with(Restored, older, "r")}, false, Fail, "already restored"},
		"same offer":                  {with(Empty, newer, ""), []Status{built}, false, Replay, ""},
		"peer is building":            {built, []Status{with(Empty, newer, "")}, false, Wait, "still restoring"},
		"different states":            {built, []Status{with(Empty, newer, "t")}, false, Fail, "different state"},
		"all built":                   {built, []Status{built, with(Restored, newer, "s")}, false, Commit, ""},
	} {
		if got := Decide(c.self, c.peers, c.majority); got.Action != c.want || !strings.Contains(got.Reason, c.reason) {
			t.Errorf("%s: got %+v, want action %d with %q", name, got, c.want, c.reason)
		}
	}
}

func TestDecide_oldData(t *testing.T) {
	none := OldData{}
	lagging := OldData{Revision: 7, Access: Access{Revision: 7, Index: 20, SHA256: "b"}}
	current := OldData{Revision: 7, Access: Access{Revision: 7, Index: 21, SHA256: "a"}}
	successor := OldData{Revision: 6, Access: Access{Successor: true, Revision: 6, Index: 3, SHA256: "c"}}
	foreign := OldData{Revision: 900}

	listed := Status{Phase: Empty, Offer: Offer{Text: "offer"}}
	replayed := func(own OldData) Status { return Status{Phase: Empty, Offer: listed.Offer, Own: &own} }
	built := func(phase Phase, own, used OldData) Status {
		return Status{Phase: phase, Offer: listed.Offer, Own: &own, Used: used, State: fmt.Sprint(used)}
	}

	for name, c := range map[string]struct {
		self  Status
		peers []Status
		want  Action
		old   OldData
	}{
		"peer has not compared": {replayed(none), []Status{listed}, Wait, none},
		"newest of three":       {replayed(lagging), []Status{replayed(none), replayed(current)}, Build, current},
		"successor":             {replayed(current), []Status{replayed(successor)}, Build, OldData{Revision: 7, Access: successor.Access}},
		"another cluster":       {replayed(foreign), []Status{replayed(lagging)}, Build, OldData{Revision: 900, Access: lagging.Access}},
		"peer has restored":     {replayed(foreign), []Status{built(Restored, none, current)}, Build, current},
		"source is gone":        {replayed(none), []Status{built(Empty, lagging, current), {Phase: Absent}}, Build, current},
		"built, source is gone": {built(Empty, none, current), []Status{built(Empty, lagging, current), {Phase: Absent}}, Commit, none},
		"later data has come":   {built(Empty, lagging, lagging), []Status{replayed(current)}, Replay, none},
		"peer must build again": {built(Empty, current, current), []Status{built(Empty, lagging, lagging)}, Wait, none},
		"peer ignores old data": {built(Empty, current, current), []Status{{Phase: Empty, Offer: listed.Offer, State: "s"}}, Fail, none},
	} {
		if got := Decide(c.self, c.peers, true); got.Action != c.want || got.Old != c.old {
			t.Errorf("%s: got %+v, want action %d with %+v", name, got, c.want, c.old)
		}
	}
}

// simHost is a host of the simulation.
type simHost struct {
	running, partitioned bool
	disk                 *Status // the restored directory, nil if it is empty
	cluster              int     // the cluster that the directory has run in, 0 for none
	old                  OldData // what it has set aside
	self                 Status
	responses            []Status // of the round in progress; hosts are asked one at a time
}

// simulation models the hosts, the store, and the first start that follows a commit. Clusters are
// numbered from 1, and the backups of cluster n have the revisions from 1000n on.
type simulation struct {
	*testing.T
	rng             *rand.Rand
	hosts           []*simHost
	incarnationFlag int // --restore-incarnation with --restore-majority, which stay in the configuration
	newest          int // cluster; all earlier ones have a record
	faults          bool
	diskLost        bool
	clock           int64
}

func (s *simulation) status(h *simHost) Status {
	switch {
	case !h.running || h.partitioned:
		return Status{Phase: Absent}
	case h.cluster != 0:
		return Status{Phase: Member}
	case h.disk != nil:
		return *h.disk
	}
	return h.self
}

func (s *simulation) count(match func(*simHost) bool) (n int) {
	for _, h := range s.hosts {
		if match(h) {
			n++
		}
	}
	return n
}

func (s *simulation) step(h *simHost) {
	others := slices.DeleteFunc(slices.Clone(s.hosts), func(o *simHost) bool { return o == h })

	switch s.clock++; {
	case !h.running:
		h.running = true
		h.responses = nil
		h.self = Status{Phase: Empty, Time: s.clock, Relative: true} // as with "2 hours ago"
	case h.cluster != 0:
	case h.disk != nil:
		s.formCluster(h)
	case len(h.responses) < len(others):
		answer := s.status(others[len(h.responses)])
		if h.partitioned {
			answer = Status{Phase: Absent}
		}
		h.responses = append(h.responses, answer)
	default:
		next := Decide(h.self, h.responses, s.incarnationFlag != 0)
		h.responses = nil
		s.act(h, next)
	}
}

func (s *simulation) act(h *simHost, next Decision) {
	switch next.Action {
	case Wait:
		h.running = h.self.Phase != Failed
	case Join, Fail: // joining needs the cluster's consent, and changes nothing that is checked here
		h.running = false
	case Retime:
		h.self = h.self.WithoutState()
		h.self.Time = next.Time
		h.self.Offer = Offer{}
	case List:
		// A current listing ends at revision 1000n+9. A stale one may end up to two revisions earlier.
		revision := int64(1000*s.newest + 9)
		stale := s.faults && s.rng.IntN(3) == 0
		namesOldCluster := s.incarnationFlag != 0 && s.incarnationFlag != s.newest
		if namesOldCluster || (stale && s.newest > 1 && s.rng.IntN(2) == 0) { // refused because of a record
			h.self.Phase = Failed
			return
		}

		if stale {
			revision -= s.rng.Int64N(3)
		}
		if o := (Offer{Text: fmt.Sprint(revision, "@", h.self.Time), Revision: revision}); o != h.self.Offer && !o.Older(h.self.Offer) {
			h.self = h.self.WithoutState()
			h.self.Offer = o
		}
	case Replay:
		h.self = h.self.WithoutState()
		h.self.Own = new(h.old)
	case Build:
		h.self.Used = next.Old
		h.self.State = fmt.Sprint(h.self.Offer.Text, next.Old)
	case Commit:
		if s.incarnationFlag == 0 && s.count(func(o *simHost) bool { return h.self.Used.with(o.old) != h.self.Used }) > 0 {
			s.Fatal("a host has committed a state without the newest old data")
		}

		h.disk = new(h.self)
		h.disk.Phase = Restored
		if s.incarnationFlag == 0 && !s.diskLost && s.count(func(o *simHost) bool { return o.disk != nil && o.disk.State != h.disk.State }) > 0 {
			s.Fatal("two hosts have committed different states")
		}
	}
}

// formCluster starts a cluster if enough reachable hosts have the same state, and none objects.
func (s *simulation) formCluster(h *simHost) {
	same := func(o *simHost) bool { return s.status(o).Phase == Restored && o.disk.State == h.disk.State }
	n := s.count(same)
	needsAllHosts := s.incarnationFlag == 0 && n < len(s.hosts)
	if !same(h) || n+s.count(func(o *simHost) bool { return s.status(o).Phase == Absent }) < len(s.hosts) || n <= len(s.hosts)/2 || needsAllHosts {
		return
	}

	survivors := s.count(func(o *simHost) bool { return o.cluster == s.newest })
	if source := int(h.disk.Offer.Revision / 1000); source != s.newest {
		s.Fatalf("cluster %d was rewound to cluster %d", s.newest, source)
	}
	if survivors > len(s.hosts)/2 || (s.incarnationFlag == 0 && survivors > 0) {
		s.Fatalf("a second cluster was formed beside %d members of the first", survivors)
	}

	s.newest++
	for _, o := range slices.DeleteFunc(slices.Clone(s.hosts), func(o *simHost) bool { return !same(o) }) {
		o.cluster = s.newest
	}
}

func (s *simulation) run(steps int) {
	for range steps {
		h := s.hosts[s.rng.IntN(len(s.hosts))]
		switch fault := s.rng.IntN(400); {
		case !s.faults || fault > 12:
			s.step(h)
		case fault < 3:
			h.running = false
		case fault < 5:
			h.partitioned = true
		case fault < 11:
			h.partitioned = false
		case h.cluster != 0:
			*h, s.diskLost = simHost{}, true
		}
	}
}

// Hosts crash, restart, are cut off, lose their disks and see stale listings, with the same flags
// throughout. Once that ends, hosts that need each other form a cluster.
func TestDecide_simulation(t *testing.T) {
	restores := 0
	for seed := range uint64(*schedules) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := &simulation{T: t, rng: rand.New(rand.NewPCG(seed, 0)), incarnationFlag: int(seed % 2), newest: 1, faults: true}
			// Use two to five hosts. Each still has the data of cluster 1 with a probability of 1/3.
			for range 2 + seed/2%4 {
				index := s.rng.Uint64N(3)
				old := OldData{Revision: s.rng.Int64N(3), Access: Access{Index: index, SHA256: strings.Repeat("a", int(index))}}
				s.hosts = append(s.hosts, &simHost{cluster: s.rng.IntN(3) / 2, old: old})
			}
			s.run(s.rng.IntN(3000))

			s.faults = false
			for _, h := range s.hosts {
				h.partitioned = false
			}
			s.run(1000)

			// A host that committed what all saw in a stale listing stops the restore, and says so.
			stale := s.count(func(h *simHost) bool { return h.disk != nil && h.disk.Offer.Revision%1000 != 9 })
			if s.incarnationFlag == 0 && stale == 0 && s.count(func(h *simHost) bool { return h.cluster != 0 }) == 0 {
				t.Error("no cluster was formed")
			}
			restores += s.newest - 1
		})
	}

	if restores < *schedules/2 {
		t.Errorf("only %d restores in %d schedules", restores, *schedules)
	}
}
