package rebuild

import "testing"

func healthy(id, applied uint64) peer {
	return peer{id: id, state: running, status: status{Running: true, Applied: applied, Checksums: true}}
}

func leading(p peer) peer { p.Leader = true; return p }

func failed(p peer, n int) peer { p.failures = n; return p }

func stuck(p peer) peer { p.Stuck = true; return p }

var (
	offlinePeer  = peer{id: 7}
	damaged      = peer{id: 8, state: repairing}
	outdatedPeer = peer{id: 9, state: outdated}
)

type decision struct {
	facts facts
	want  action
}

func checkDecisions(t *testing.T, cases map[string]decision) {
	t.Helper()
	for name, c := range cases {
		got := decide(c.facts)
		if (got.reason != "") != (got.kind == await || got.kind == stop) {
			t.Errorf("%s: the reason is %q", name, got.reason)
		}
		if got.reason = ""; got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestDecide_keepsChecksums(t *testing.T) {
	legacy := healthy(2, 30)
	legacy.Checksums = false
	converted := leading(healthy(3, 20))
	cases := map[string]decision{
		"a member with checksums": {facts{peers: []peer{legacy, converted}}, action{kind: pull, peer: 3}},
		"the log":                 {facts{replayable: true, graceElapsed: true, peers: []peer{legacy}}, action{kind: replay}},
		"another may connect":     {facts{peers: []peer{legacy, offlinePeer}}, action{kind: await}},
		"the last choice":         {facts{graceElapsed: true, peers: []peer{legacy, offlinePeer}}, action{kind: pull, peer: 2}},
	}
	for _, entry := range []*entryFacts{nil, {}} {
		for name, c := range cases {
			c.facts.entry = entry
			cases[name] = c
		}
		checkDecisions(t, cases)
	}
}

func TestDecide_stateFile(t *testing.T) {
	withPeers := func(f facts, peers ...peer) facts { f.peers = peers; return f }
	unsettled := facts{minIndex: 10, membersKnown: true}
	settled := facts{minIndex: 10, membersKnown: true, graceElapsed: true}
	complete := facts{replayable: true, membersKnown: true}
	mergeable := facts{minIndex: 10, membersKnown: true, mayMerge: true}
	pullFrom := func(id uint64) action { return action{kind: pull, peer: id, minIndex: 10} }

	checkDecisions(t, map[string]decision{
		"one healthy member is enough": {withPeers(unsettled, offlinePeer, healthy(2, 10)), pullFrom(2)},
		"the leader is spared":         {withPeers(unsettled, leading(healthy(2, 30)), healthy(3, 20)), pullFrom(3)},
		"the newest follower":          {withPeers(unsettled, healthy(2, 20), healthy(3, 30)), pullFrom(3)},
		"another one after a failure":  {withPeers(unsettled, failed(healthy(2, 30), 1), leading(healthy(3, 20))), pullFrom(3)},
		"the only one again":           {withPeers(unsettled, failed(healthy(2, 30), 3)), pullFrom(2)},
		"a state before the log":       {withPeers(settled, healthy(2, 9)), action{kind: await}},
		"an empty state":               {withPeers(complete, healthy(2, 0)), action{kind: replay}},
		"a member before the log":      {withPeers(complete, healthy(2, 5)), action{kind: pull, peer: 2}},
		"the log after a failed pull":  {withPeers(complete, failed(healthy(2, 5), 1), offlinePeer), action{kind: replay}},
		"the log waits for members":    {withPeers(complete, offlinePeer), action{kind: await}},
		"the log without members":      {facts{replayable: true, graceElapsed: true, peers: []peer{offlinePeer}}, action{kind: replay}},
		"the log of a single member":   {complete, action{kind: replay}},
		"the log has a value":          {facts{replayable: true, valueOnly: true, peers: []peer{healthy(2, 5)}}, action{kind: replay}},
		"no merge beside a member":     {withPeers(mergeable, damaged, healthy(2, 10)), pullFrom(2)},
		"merge among damaged members":  {withPeers(mergeable, damaged), action{kind: merge}},
		"merge between failed pulls":   {withPeers(mergeable, failed(healthy(2, 10), mergeEvery)), action{kind: merge}},
		"merge of a single member":     {mergeable, action{kind: merge}},
		"a single member":              {unsettled, action{kind: stop}},
		"perhaps not a single member":  {facts{minIndex: 10}, action{kind: await}},
		"only old versions":            {withPeers(unsettled, outdatedPeer), action{kind: stop}},
		"a silent member may help":     {withPeers(settled, outdatedPeer, offlinePeer), action{kind: await}},
		"a damaged member may help":    {withPeers(settled, damaged), action{kind: await}},
		"removed":                      {facts{removed: true, replayable: true, peers: []peer{healthy(2, 5)}}, action{kind: stop}},
	})
}

func TestDecide_entry(t *testing.T) {
	haltedFacts := func(change func(*facts), peers ...peer) facts {
		f := facts{minIndex: 10, membersKnown: true, graceElapsed: true, mayMerge: true, valueOnly: true, peers: peers,
			entry: &entryFacts{index: 20, first: true, missing: true, confirmed: true}}
		if change != nil {
			change(&f)
		}
		return f
	}

	replayed := func(f *facts) { f.entry.first = false }
	wait := action{kind: await}
	checkDecisions(t, map[string]decision{
		"a member has applied it":         {haltedFacts(nil, stuck(damaged), healthy(2, 20)), action{kind: pull, peer: 2, minIndex: 20}},
		"also after a crash":              {haltedFacts(replayed, healthy(2, 21)), action{kind: pull, peer: 2, minIndex: 20}},
		"a member may still apply it":     {haltedFacts(nil, stuck(damaged), healthy(2, 19)), wait},
		"all are halted":                  {haltedFacts(nil, stuck(damaged), stuck(damaged)), action{kind: declareLost}},
		"one will halt":                   {haltedFacts(nil, stuck(damaged), stuck(healthy(2, 19))), action{kind: declareLost}},
		"a single member":                 {haltedFacts(nil), action{kind: declareLost}},
		"a silent member is unknown":      {haltedFacts(nil, stuck(damaged), offlinePeer), wait},
		"a member may have applied it":    {haltedFacts(nil, stuck(damaged), damaged), wait},
		"this member may have applied it": {haltedFacts(replayed, stuck(damaged)), wait},
		"and is alone":                    {haltedFacts(replayed), action{kind: stop}},
		"seen once":                       {haltedFacts(func(f *facts) { f.entry.confirmed = false }, stuck(damaged)), wait},
		"the membership changes":          {haltedFacts(func(f *facts) { f.entry.reconfigured = true }, stuck(damaged)), wait},
		"the membership is unknown":       {haltedFacts(func(f *facts) { f.membersKnown = false }, stuck(damaged)), wait},
		"not given up yet":                {haltedFacts(func(f *facts) { f.entry.missing = false }, stuck(damaged)), action{kind: markMissing}},
		"the log has the value":           {haltedFacts(func(f *facts) { f.replayable = true }, stuck(damaged)), action{kind: replay}},
	})
}
