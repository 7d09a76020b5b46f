package pruned_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/storage/pruned"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

var seeds = flag.Int("seeds", testkit.Cases(4, 12), "number of seeds of the model test")

// Each watch gets exactly the events that a store without compactions sends, or the first of them and a
// cancellation. As long as the summary merges nothing, the model also knows which watches must be served.
func TestResume_model(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := newModel(t, seed)
			for range 300 {
				m.write()
				m.maintain()
				m.checkWatches()
			}
			m.compareHashes()

			t.Logf("%d watches resumed below a compaction", m.resumed)
			if m.resumed < 50 {
				t.Error("too few watches resumed")
			}
		})
	}
}

type model struct {
	t         *testing.T
	rng       *rand.Rand
	exact     bool    // the summary neither merges nor truncates keys
	reference *member // never compacts
	members   [2]*member
	repeats   map[int64]bool // revisions that may write one key twice
	resumed   int
}

func newModel(t *testing.T, seed int) *model {
	m := &model{t: t, rng: rand.New(rand.NewPCG(uint64(seed), 0)), exact: seed%2 == 0, repeats: map[int64]bool{}}
	if !m.exact {
		pruned.SetMaxSpans(t, 1+m.rng.IntN(5))
	}

	checksums := seed%4 < 2
	m.reference = newMember(t, fsm.Options{})
	m.members[0] = newMember(t, fsm.Options{Checksums: checksums})
	m.members[1] = newMember(t, fsm.Options{Checksums: checksums, PruneStep: 3})
	for _, member := range m.members {
		member.raiseLevel(fsm.NewestLevel)
	}

	// A merge only finds the records of a key bucket that is large enough to have its own page.
	for _, member := range append(m.members[:], m.reference) {
		member.apply(fsm.Origin{}, fsm.KindPut, &pb.PutRequest{Key: []byte("ballast"), Value: make([]byte, 8<<10)})
	}
	return m
}

func (m *model) oneIn(n int) bool { return m.rng.IntN(n) == 0 }

func (m *model) key() []byte {
	prefix := m.rng.IntN(6)
	padding := ""
	if prefix == 3 && !m.exact {
		padding = strings.Repeat("x", 200)
	}
	return fmt.Appendf(nil, "%d/%s%d", prefix, padding, m.rng.IntN(4))
}

func (m *model) put(key []byte) *pb.RequestOp {
	value := fmt.Append(nil, m.rng.Uint32())
	if m.oneIn(10) {
		value = slices.Repeat(value, 600) // too large to stay in memory
	}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: value}}}
}

func deletion(key, end []byte) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key, RangeEnd: end}}}
}

// write applies one transaction, and sometimes a compaction.
func (m *model) write() {
	key := m.key()
	choices := [][]*pb.RequestOp{
		{m.put(key)}, {m.put(key)}, {m.put(key)}, {m.put(key)}, {m.put(key)},
		{deletion(key, nil)}, {deletion(key, nil)}, {deletion(key, []byte{key[0] + 1})},
		{m.put(key), m.put(m.key())}, {m.put(key), deletion(m.key(), nil)},
		{m.put(key), m.put(key)}, {deletion(key, nil), m.put(key)},
	}
	txn := &pb.TxnRequest{Success: choices[m.rng.IntN(len(choices))]}
	m.repeats[m.reference.Revision()+1] = len(txn.Success) > 1
	for _, member := range append(m.members[:], m.reference) {
		member.apply(fsm.Origin{}, fsm.KindTxn, txn)
	}

	if m.oneIn(5) {
		m.compact(m.reference.Revision() - m.rng.Int64N(8))
	}
}

func (m *model) compact(revision int64) {
	if m.repeats[revision] { // as in etcd, a watch from exactly there would see only a key's last record
		return
	}

	origin := fsm.ByMember
	if m.oneIn(20) {
		origin = fsm.Origin{}
	}
	for _, member := range m.members {
		if origin != fsm.ByMember && revision > member.View().KV.CompactRev() {
			member.floor = max(member.floor, revision)
		}
		member.apply(origin, fsm.KindCompact, &pb.CompactionRequest{Revision: revision})
	}
}

// maintain sometimes restarts, restores, defragments, prunes or repairs a random member, or saves its index.
func (m *model) maintain() {
	i := m.rng.IntN(2)
	member, other := m.members[i], m.members[1-i]

	switch m.rng.IntN(60) {
	case 0, 1, 2, 3:
		member.restart()
	case 4, 5:
		member.receive(other)
	case 6, 7:
		member.defragment(m.write)
		member.restart()
	case 8, 9, 10:
		member.finishPruning()
	case 11, 12:
		testkit.Must(m.t, member.Commit())
		testkit.Must(m.t, member.SaveIndex(m.rng.Uint64(), noPause))
	case 13:
		member.damageAndRepair()
		m.replaceSummary()
	}
}

// replaceSummary prunes a deletion, which overwrites a damaged summary. Until then, each restart would raise the floor.
func (m *model) replaceSummary() {
	for _, op := range []*pb.RequestOp{m.put([]byte("z")), deletion([]byte("z"), nil), m.put([]byte("z"))} {
		for _, member := range append(m.members[:], m.reference) {
			member.apply(fsm.Origin{}, fsm.KindTxn, &pb.TxnRequest{Success: []*pb.RequestOp{op}})
		}
	}

	m.compact(m.reference.Revision())
	for _, member := range m.members {
		member.finishPruning()
	}
}

func (m *model) compareHashes() {
	var hashes [2]uint32
	for i, member := range m.members {
		member.finishPruning()
		hash, err := member.Hash()
		testkit.Must(m.t, err)
		hashes[i] = hash
	}
	if hashes[0] != hashes[1] {
		m.t.Errorf("the members have the hashes %x", hashes)
	}
}

func (m *model) randomWatch() kv.Watch {
	w := kv.Watch{Key: m.key(), NoPut: m.oneIn(6), NoDelete: m.oneIn(6), PrevKV: m.oneIn(3)}
	w.Start = max(1, m.reference.Revision()-m.rng.Int64N(35))
	switch m.rng.IntN(6) {
	case 0, 1:
		w.Key = w.Key[:1]
		w.End = []byte{w.Key[0] + 1}
	case 2:
		w.End = m.key()
		if string(w.End) <= string(w.Key) {
			w.End = []byte{0}
		}
	}
	return w
}

// checkWatches compares new watches with the reference. Sometimes the store changes while they catch up.
func (m *model) checkWatches() {
	var watchers []*watcher
	for range 30 {
		w := m.members[m.rng.IntN(2)].watch(m.randomWatch())
		w.next() // its creation
		w.next()
		if w.spec.Start < w.compacted {
			m.checkDecision(w)
		}
		watchers = append(watchers, w)
	}

	if m.oneIn(4) {
		m.write()
		m.compact(m.reference.Revision())
	}
	for _, w := range watchers {
		w.finish()
		m.checkEvents(w)
	}
}

// checkDecision checks whether a watch below the compaction was rightly served or canceled.
func (m *model) checkDecision(w *watcher) {
	start := w.spec.Start
	allowed := start > 1 && start >= w.member.floor
	if !w.canceled {
		m.resumed++
		if !allowed {
			m.t.Fatalf("%v was served below the floor, %d", w, w.member.floor)
		}
		return
	}

	// The watch was canceled. That is wrong only if the store could prove that the watch had missed nothing.
	unfiltered := m.reference.watch(kv.Watch{Key: w.spec.Key, End: w.spec.End, Start: start, PrevKV: w.spec.PrevKV})
	unfiltered.finish()
	missed := slices.ContainsFunc(unfiltered.events, func(e *mvccpb.Event) bool {
		if e.Kv.ModRevision == start {
			return e.Type == mvccpb.Event_DELETE || e.PrevKv != nil || m.repeats[start]
		}
		return e.Kv.ModRevision <= w.compacted
	})

	atCompaction, err := m.reference.View().KV.Range(&pb.RangeRequest{Key: w.spec.Key, Revision: w.compacted})
	testkit.Must(m.t, err)
	existingKey := w.spec.End == nil && atCompaction.Count == 1
	provable := m.exact || existingKey
	if allowed && provable && !missed {
		m.t.Fatalf("%v had missed nothing, but was canceled", w)
	}
}

func (m *model) checkEvents(w *watcher) {
	want := m.reference.watch(w.spec)
	want.finish()
	if w.canceled {
		want.events = want.events[:min(len(want.events), len(w.events))]
	}

	same := func(got, want *mvccpb.Event) bool {
		// As in etcd, an ordinary event loses its previous value when a compaction reaches it.
		revision := want.Kv.ModRevision
		overtaken := revision >= w.compacted && revision <= w.member.View().KV.CompactRev()
		if overtaken && got.PrevKv == nil {
			want = &mvccpb.Event{Type: want.Type, Kv: want.Kv}
		}
		return proto.Equal(got, want)
	}
	if !slices.EqualFunc(w.events, want.events, same) {
		m.t.Fatalf("%v got\n%.200v\nwant\n%.200v", w, w.events, want.events)
	}
}

// A watcher is a stream with one watch.
type watcher struct {
	member    *member
	spec      kv.Watch
	compacted int64 // the compacted revision when the watch was created
	stream    *kv.Stream
	events    []*mvccpb.Event
	canceled  bool
}

func (m *member) watch(spec kv.Watch) *watcher {
	w := &watcher{member: m, spec: spec, compacted: m.View().KV.CompactRev(), stream: m.Hub().NewStream()}
	_, err := w.stream.Create(0, spec)
	testkit.Must(m.t, err)
	return w
}

func (w *watcher) String() string {
	return fmt.Sprintf("the watch of [%q, %q) from %d (compacted: %d)", w.spec.Key, w.spec.End, w.spec.Start, w.compacted)
}

// next takes one update, and reports whether there was any.
func (w *watcher) next() bool {
	w.member.Hub().Route()
	u, ok, err := w.stream.Next()
	testkit.Must(w.member.t, err)
	if u.Kind == kv.Progress {
		w.member.t.Fatalf("%v got a progress notification", w)
	}

	w.canceled = w.canceled || u.Kind == kv.Canceled
	for _, e := range u.Events {
		if u.PrevKV {
			w.events = append(w.events, e.WithPrev())
		} else {
			w.events = append(w.events, e.Proto())
		}
	}
	return ok
}

func (w *watcher) finish() {
	for w.next() {
		continue
	}
	w.stream.Close()
}
