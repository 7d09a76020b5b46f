package rebuild

import "testing"

func healthy(id, applied uint64) peer {
	return peer{id: id, presence: running, status: status{Running: true, Applied: applied}}
}

func leading(p peer) peer { p.Leader = true; return p }

func failed(p peer, n int) peer { p.failures = n; return p }

func stuck(p peer) peer { p.Stuck = true; return p }

var (
	away    = peer{id: 7}
	damaged = peer{id: 8, presence: repairing}
	old     = peer{id: 9, presence: outdated}
)

type decision struct {
	facts facts
	want  action
}

func checkDecisions(t *testing.T, cases map[string]decision) {
	t.Helper()
	for name, c := range cases {
		got := decide(c.facts)
		if (got.why != "") != (got.verb == await || got.verb == stop) {
			t.Errorf("%s: the reason is %q", name, got.why)
		}
		if got.why = ""; got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestDecide_keepsChecksums(t *testing.T) {
	legacy := healthy(2, 30)
	converted := leading(healthy(3, 20))
	converted.Checksums = true
	cases := map[string]decision{
		"a member with checksums": {facts{peers: []peer{legacy, converted}}, action{verb: pull, peer: 3}},
		"the log":                 {facts{replayable: true, settled: true, peers: []peer{legacy}}, action{verb: replay}},
		"another may connect":     {facts{peers: []peer{legacy, away}}, action{verb: await}},
		"the last choice":         {facts{settled: true, peers: []peer{legacy, away}}, action{verb: pull, peer: 2}},
	}
	for _, entry := range []*entryFacts{nil, {}} {
		for name, c := range cases {
			c.facts.checksums = true
			c.facts.entry = entry
			cases[name] = c
		}
		checkDecisions(t, cases)
	}
}

func TestDecide_stateFile(t *testing.T) {
	with := func(f facts, peers ...peer) facts { f.peers = peers; return f }
	early := facts{needs: 10, certain: true}
	late := facts{needs: 10, certain: true, settled: true}
	complete := facts{replayable: true, certain: true}
	mergeable := facts{needs: 10, certain: true, mayMerge: true}
	from := func(id uint64) action { return action{verb: pull, peer: id, atLeast: 10} }

	checkDecisions(t, map[string]decision{
		"one healthy member is enough": {with(early, away, healthy(2, 10)), from(2)},
		"the leader is spared":         {with(early, leading(healthy(2, 30)), healthy(3, 20)), from(3)},
		"the newest follower":          {with(early, healthy(2, 20), healthy(3, 30)), from(3)},
		"another one after a failure":  {with(early, failed(healthy(2, 30), 1), leading(healthy(3, 20))), from(3)},
		"the only one again":           {with(early, failed(healthy(2, 30), 3)), from(2)},
		"a state before the log":       {with(late, healthy(2, 9)), action{verb: await}},
		"an empty state":               {with(complete, healthy(2, 0)), action{verb: replay}},
		"a member before the log":      {with(complete, healthy(2, 5)), action{verb: pull, peer: 2}},
		"the log after a failed pull":  {with(complete, failed(healthy(2, 5), 1), away), action{verb: replay}},
		"the log waits for members":    {with(complete, away), action{verb: await}},
		"the log without members":      {facts{replayable: true, settled: true, peers: []peer{away}}, action{verb: replay}},
		"the log of a single member":   {complete, action{verb: replay}},
		"the log has a value":          {facts{replayable: true, valueOnly: true, peers: []peer{healthy(2, 5)}}, action{verb: replay}},
		"no merge beside a member":     {with(mergeable, damaged, healthy(2, 10)), from(2)},
		"merge among damaged members":  {with(mergeable, damaged), action{verb: merge}},
		"merge between failed pulls":   {with(mergeable, failed(healthy(2, 10), mergeEvery)), action{verb: merge}},
		"merge of a single member":     {mergeable, action{verb: merge}},
		"a single member":              {early, action{verb: stop}},
		"perhaps not a single member":  {facts{needs: 10}, action{verb: await}},
		"only old versions":            {with(early, old), action{verb: stop}},
		"a silent member may help":     {with(late, old, away), action{verb: await}},
		"a damaged member may help":    {with(late, damaged), action{verb: await}},
		"removed":                      {facts{removed: true, replayable: true, peers: []peer{healthy(2, 5)}}, action{verb: stop}},
	})
}

func TestDecide_entry(t *testing.T) {
	at := func(change func(*facts), peers ...peer) facts {
		f := facts{needs: 10, certain: true, settled: true, mayMerge: true, valueOnly: true, peers: peers,
			entry: &entryFacts{index: 20, first: true, missing: true, confirmed: true}}
		if change != nil {
			change(&f)
		}
		return f
	}

	replayed := func(f *facts) { f.entry.first = false }
	wait := action{verb: await}
	checkDecisions(t, map[string]decision{
		"a member has applied it":         {at(nil, stuck(damaged), healthy(2, 20)), action{verb: pull, peer: 2, atLeast: 20}},
		"also after a crash":              {at(replayed, healthy(2, 21)), action{verb: pull, peer: 2, atLeast: 20}},
		"a member may still apply it":     {at(nil, stuck(damaged), healthy(2, 19)), wait},
		"all are halted":                  {at(nil, stuck(damaged), stuck(damaged)), action{verb: lose}},
		"one will halt":                   {at(nil, stuck(damaged), stuck(healthy(2, 19))), action{verb: lose}},
		"a single member":                 {at(nil), action{verb: lose}},
		"a silent member is unknown":      {at(nil, stuck(damaged), away), wait},
		"a member may have applied it":    {at(nil, stuck(damaged), damaged), wait},
		"this member may have applied it": {at(replayed, stuck(damaged)), wait},
		"and is alone":                    {at(replayed), action{verb: stop}},
		"seen once":                       {at(func(f *facts) { f.entry.confirmed = false }, stuck(damaged)), wait},
		"the membership changes":          {at(func(f *facts) { f.entry.reconfigured = true }, stuck(damaged)), wait},
		"the membership is unknown":       {at(func(f *facts) { f.certain = false }, stuck(damaged)), wait},
		"not given up yet":                {at(func(f *facts) { f.entry.missing = false }, stuck(damaged)), action{verb: markMissing}},
		"the log has the value":           {at(func(f *facts) { f.replayable = true }, stuck(damaged)), action{verb: replay}},
	})
}
