package raftstore

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/storage/repairlog"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// ErrLogLost: the log is damaged, and no other member can have what it lacks.
var ErrLogLost = errors.New("raftstore: the log cannot be repaired")

var errNeedsLeader = errors.New("waiting for the other members to elect a leader, because this member may have lost entries or its vote")

// maxAnchors bounds the anchors of an entriesRequest.
const maxAnchors = 16

// LogRepair repairs the log, term and vote of a member while its raft is not running.
//
// # Safety
//
// Raft relies on two promises of each member: it keeps the entries that it has acknowledged, unless a later
// leader replaces them, and it votes once in a term. Damage can break both. So the member neither votes nor
// acknowledges until a repair makes both hold again, and until then it counts as down. A repair replaces the
// log in one step, so a crash never leaves a partial log that opens. The cases follow "Protocol-Aware
// Recovery for Consensus-Based Storage" (FAST 2018).
//
// Damaged entries that the state file covers are committed, and are dropped as in a truncation.
//
// A damaged entry before an intact one is taken from any member that has the intact one. By the Log
// Matching Property it is the same entry, so the log is what it was. No leader or majority is needed.
//
// Otherwise the member copies the log of a running peer, up to that peer's last entry. That is what
// an append from the leader of that entry's term t would do. It keeps the first promise in three cases:
//   - t is above the member's term. An entry that is committed with the member's acknowledgement, even
//     later by a leader that still counts it, is on a majority in an earlier term. So the leader of t
//     had it before its own first entry (Leader Completeness).
//   - t is the member's term, and the peer leads it. The peer's log then also has all that it ever sent.
//   - t is the member's term, the end of the damaged log is known, and the copy is at least as long.
//
// None of them counts members, so they hold for any size of the cluster and across membership changes.
// If the peer has truncated entries that the state file lacks, the new log starts after the state.
// Open refuses that (ErrLogAheadOfState) until the member has a newer state.
//
// If no peer qualifies, a member that has its vote may copy the most up-to-date log of the other voters,
// by the term and then the index of the last entry. Let K be the membership in its state file.
//   - First, every other member of K reports that it does not lead. Otherwise a leader could still count a
//     forgotten acknowledgement, and commit an entry later. Learners must report too: one may lead under an
//     uncommitted promotion. No member becomes a voter without having been a learner or pending.
//   - Then, in a second round, a majority of K's voters, without this member, reports where their logs
//     end. One of them has each entry that was committed under K or its successor. The most up-to-date
//     log then has it too, as in an election. Entries of earlier memberships precede K, which is committed.
//   - That log has no membership after K. So no successor of K was committed, and no later one exists.
//   - That log reaches the commit index that the member's intact entries record. Otherwise a peer has lost
//     entries without noticing, and the copy would destroy what is left of them.
//
// The member keeps its term if that is the higher one, and its vote. A voter that is being repaired counts
// if it knows its last entry, even without its vote. If it has lost the list of its segments, the newest file
// must have entries, end in blank space, and be unsealed: a segment is sealed before it gets a successor.
// That file is the end of its log, or of the log before a removal after which it has stored nothing. Either
// has every committed entry that it has stored. Older files may be from other logs, so it does not offer them.
//
// A log that opens but ends before the state has lost its last page, or is an older copy with an older vote.
// If its term fits the state, the member may copy in the same way. It then counts as having voted in the
// highest term that any member has reported. If it has forgotten a later term, nothing is left of that term:
// a candidate, a leader, or a member with one of its entries would have reported it.
//
// Any other member that has lost its term and vote needs an upper bound of that term. It copies the log
// of a leader of term T, and counts as having voted in T, once every other voter has reported a term of at
// most T. A candidate or leader stores its term before it sends anything, so the member has voted for
// no other member, and acknowledged nothing, after T. A majority is not enough: the one member that
// does not respond may be a candidate that holds the forgotten vote. Further:
//   - An election of the member itself ended with its process. If it had won, a majority stored that
//     term. The same holds for peers that have lost their term too, so they need not report one, as long
//     as a majority of the voters does.
//   - The voters are those of the leader, which has committed an entry in T and has no change of the
//     voters in progress. A member that is a voter only in an abandoned membership lacks that entry, and
//     cannot win. Each voter must have applied the leader's membership, so it refuses removed members.
//
// The only member of a cluster has promised nothing to others. It takes the term of its last entry.
type LogRepair struct {
	// Dir and State are as in Config.
	Dir, State string
	Self       uint64
	Mesh       *Mesh
	// Synced is the position of the state file, nil if that is unreadable.
	Synced Synced

	mu  sync.Mutex
	own *damagedLog // nil: not examined yet
}

// damagedLog describes the intact parts of a damaged log.
type damagedLog struct {
	*wal.Survey
	cause    error // nil: the log needs no repair
	term     uint64
	voteLost bool
	// termValid: the stored term is intact, and not below that of any entry. If the vote counts as lost
	// nevertheless, that is only because the log ends before the state.
	termValid bool
	endKnown  bool // the log had no entry after Last
	// covered and coveredTerm are the position of the state file, membership the index of its membership.
	covered, coveredTerm, membership uint64
	// members is that membership, empty if the state file is unreadable.
	members raft.Configuration
	// singleMember: the log continues the state, and neither of them names another member.
	singleMember bool
	// fetched are the damaged entries that peers have supplied. Only Try uses it.
	fetched map[uint64]*raft.Log
}

// examine reads the log, once.
func (r *LogRepair) examine() (*damagedLog, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.own != nil {
		return r.own, nil
	}

	s, err := wal.Examine(r.Dir)
	if err != nil {
		return nil, err
	}

	own := &damagedLog{Survey: s, cause: s.Damage, term: s.Uint64(keyCurrentTerm), voteLost: s.ListLost, fetched: map[uint64]*raft.Log{}}
	own.singleMember = len(r.Mesh.Peers()) == 0
	if synced := r.Synced; synced != nil {
		own.covered, own.coveredTerm = synced.Position()
		if index, conf := synced.Membership(); conf != nil {
			own.membership = index
			own.singleMember = len(conf.Servers) == 1 && conf.Servers[0].Id == r.Self
			own.members = encodeConfiguration(conf)
		}
	}
	own.singleMember = own.singleMember && s.First <= own.covered+1 // the entries in between may have added members

	maxEntryTerm := uint64(0)
	for index := s.First; index <= s.Last; index++ {
		term, intact := s.Term(index)
		maxEntryTerm = max(maxEntryTerm, term)
		if !own.singleMember || !intact || index <= own.covered {
			continue
		}
		var l raft.Log // an entry after the state, which may have added a member
		if s.GetLog(index, &l) != nil || l.Type == raft.LogConfiguration {
			own.singleMember = l.Type == raft.LogConfiguration && len(raft.DecodeConfiguration(l.Data).Servers) == 1
		}
	}

	behind := s.Last < max(own.covered, 1) // an empty log is lost, even if the state cannot prove that
	switch {
	case own.cause == nil && behind: // the whole log may be an older copy, with an older vote
		own.voteLost = true
		own.cause = fmt.Errorf("%w: state at index %d, log at %d", ErrLogBehindState, own.covered, s.Last)
	case maxEntryTerm > own.term && !own.voteLost:
		own.voteLost = true
		own.cause = outdatedTermError(own.term, maxEntryTerm)
	}

	own.termValid = !s.ListLost && own.term >= max(maxEntryTerm, own.coveredTerm, 1)
	own.term = max(own.term, maxEntryTerm, own.coveredTerm)
	own.endKnown = s.Complete && !behind
	r.own = own
	return own, nil
}

// read reads an entry that is intact or was fetched.
func (d *damagedLog) read(index uint64, l *raft.Log) error {
	if fetched := d.fetched[index]; fetched != nil {
		*l = *fetched
		return nil
	}
	return d.GetLog(index, l)
}

func (d *damagedLog) has(index uint64) bool {
	_, intact := d.Term(index)
	return intact || d.fetched[index] != nil
}

// committed returns an index that is committed according to the state file and the newest intact entries.
func (d *damagedLog) committed() uint64 {
	for index := d.Last; index > d.covered; index-- {
		var l raft.Log
		if d.GetLog(index, &l) == nil && wal.RecordedCommit(&l) > 0 {
			return max(d.covered, wal.RecordedCommit(&l))
		}
	}
	return d.covered
}

// anchors returns entries after index that a peer may have too: the next ones, and the last one.
func (d *damagedLog) anchors(index uint64) (ids []entryID) {
	for index++; index <= d.Last; index++ {
		if len(ids) == maxAnchors-1 {
			index = d.Last
		}
		var l raft.Log
		if d.read(index, &l) == nil {
			ids = append(ids, idOf(&l))
		}
	}
	return ids
}

// Try makes one attempt to repair the log, and describes what it did. The result is zero if the log needs
// no repair. After any error but ErrLogLost, a later attempt may succeed. Calls must not overlap.
func (r *LogRepair) Try(ctx context.Context) (repairlog.Repair, error) {
	own, err := r.examine()
	if err != nil {
		return repairlog.Repair{}, fmt.Errorf("%w: %w", ErrLogLost, err)
	}
	if own.cause == nil {
		return repairlog.Repair{}, nil
	}

	var next *replacementLog
	if own.endKnown && (!own.voteLost || own.singleMember) {
		next = r.fill(ctx, own)
	}
	if next == nil && own.singleMember {
		return repairlog.Repair{}, fmt.Errorf("%w: it may have lost entries that the database lacks, and the cluster has no other member", ErrLogLost)
	}
	if next == nil {
		if next, err = r.copyFromPeer(ctx, own); err != nil {
			return repairlog.Repair{}, err
		}
	}

	return r.replace(own, next)
}

// replacementLog is the log that replaces a damaged one.
type replacementLog struct {
	first, last, term uint64
	read              func(uint64, *raft.Log) error
	source            string
	fetched           int
}

// replace writes the new log.
func (r *LogRepair) replace(own *damagedLog, next *replacementLog) (done repairlog.Repair, err error) {
	done = repairlog.Repair{Kind: repairlog.Log, Damage: wal.Describe(own.cause), Source: next.source, Count: next.fetched}
	term := binary.LittleEndian.AppendUint64(nil, next.term)
	settings := []wal.Setting{{Key: keyCurrentTerm, Value: term}}
	if own.voteLost {
		done.Kind = repairlog.Vote
		settings = append(settings, wal.Setting{Key: keyLastVoteTerm, Value: term}, wal.Setting{Key: keyLastVoteCand, Value: unknownCandidate})
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.own = nil
	if done.Aside, err = own.Rewrite(next.first, next.last, next.read, settings...); err != nil {
		return repairlog.Repair{}, fmt.Errorf("repair the log: %w", err)
	}
	return done, nil
}

// fill returns the member's own log, without damaged entries that the state covers, and with the other
// damaged entries from peers. It returns nil if some are unavailable.
func (r *LogRepair) fill(ctx context.Context, own *damagedLog) *replacementLog {
	next := &replacementLog{first: own.First, last: own.Last, term: own.term, read: own.read, source: "this member's database and intact entries"}
	for index := own.First; index <= own.covered; index++ {
		if !own.has(index) {
			next.first = index + 1
		}
	}
	if !r.fetch(ctx, next.first, next.last, own.has, own.anchors, own.fetched) {
		return nil
	}
	if next.fetched = len(own.fetched); next.fetched > 0 {
		next.source = "the logs of other members"
	}
	return next
}

// fetch asks all peers for the entries from first to last that the member lacks, newest first, and adds
// them to fetched. It reports whether it has all of them now.
func (r *LogRepair) fetch(ctx context.Context, first, last uint64, hasEntry func(uint64) bool, anchors func(uint64) []entryID, fetched map[uint64]*raft.Log) bool {
	for ; last >= first; last-- {
		if hasEntry(last) {
			continue
		}

		req := entriesRequest{Anchors: anchors(last), First: last, Last: last}
		for req.First > first && !hasEntry(req.First-1) {
			req.First--
		}

		for _, p := range r.Mesh.Peers() {
			if hasEntry(last) || len(req.Anchors) == 0 {
				break
			}
			for _, l := range r.entries(ctx, p.ID, req) {
				fetched[l.Index] = l
			}
		}
		if !hasEntry(last) {
			return false
		}
	}
	return true
}

// copyFromPeer returns a copy of a peer's log that has all that this member may have acknowledged.
func (r *LogRepair) copyFromPeer(ctx context.Context, own *damagedLog) (*replacementLog, error) {
	statuses := r.statuses(ctx)
	peer, status, err := r.chooseSource(own, statuses)
	termPlausible := !own.voteLost || own.termValid
	byMajority := errors.Is(err, errNeedsLeader) && termPlausible && len(own.members.Servers) > 0
	if byMajority {
		if _, _, err = newestLog(r.Self, own.members, statuses); err == nil { // no leader counts on this member any more
			statuses = r.statuses(ctx)
			peer, status, err = newestLog(r.Self, own.members, statuses)
		}
		if committed := own.committed(); err == nil && status.Last.Index < committed {
			err = fmt.Errorf("%w, and no complete log has the committed entry %d", errNeedsLeader, committed)
		}
	}
	if err != nil {
		return nil, err
	}

	term := max(own.term, status.Last.Term)
	if byMajority && own.voteLost {
		for _, s := range statuses {
			term = max(term, s.Term)
		}
	}

	first := max(own.covered, status.Begin, 1) // with the state's last entry, to compare it
	if first > own.covered+1 {
		first = max(first, min(status.Synced, status.Last.Index)) // the member needs a newer state anyway
	}

	copied := map[uint64]*raft.Log{}
	isCopied := func(index uint64) bool { return copied[index] != nil }
	anchors := func(index uint64) []entryID {
		if next := copied[index+1]; next != nil {
			return []entryID{status.Last, idOf(next)}
		}
		return []entryID{status.Last}
	}
	if first > status.Last.Index || !r.fetch(ctx, first, status.Last.Index, isCopied, anchors, copied) {
		return nil, fmt.Errorf("waiting for entries %d to %d from member %s", first, status.Last.Index, hexID(peer))
	}

	if byMajority && changesMembership(own.covered, status, copied) {
		return nil, fmt.Errorf("%w, and the membership has changed", errNeedsLeader)
	}
	if l := copied[own.covered]; l != nil && l.Term != own.coveredTerm {
		cause := fmt.Sprintf("this member has committed entry %d in term %d, but member %s has it in term %d", l.Index, own.coveredTerm, hexID(peer), l.Term)
		return nil, fmt.Errorf("%w: %w", ErrLogLost, (&divergence{Cause: cause}).explain(r.State))
	}

	// Recover would finish an interrupted install by emptying the new log. The copy fits either state.
	if err := durable.Remove(r.State + intentSuffix); err != nil {
		return nil, err
	}
	return &replacementLog{
		first: first, last: status.Last.Index, term: term, source: "member " + hexID(peer), fetched: len(copied),
		read: func(index uint64, l *raft.Log) error {
			*l = *copied[index]
			return nil
		},
	}, nil
}

// chooseSource returns a peer whose log this member may copy, or an error that says what it waits for.
func (r *LogRepair) chooseSource(own *damagedLog, statuses map[uint64]logStatus) (uint64, logStatus, error) {
	waitErr := errNeedsLeader
	for _, peer := range slices.Sorted(maps.Keys(statuses)) {
		s := statuses[peer]
		leads := s.Leads && s.Last.Term == s.Term
		switch {
		case s.Repairing || s.Last.Index == 0 || s.Last.Term < own.term:
		case !own.voteLost:
			laterTerm := s.Last.Term > own.term
			atLeastAsLong := own.endKnown && s.Last.Index >= own.Last
			if leads || laterTerm || atLeastAsLong {
				return peer, s, nil
			}
		case leads && len(s.Settled.Servers) > 0:
			if slices.ContainsFunc(s.Settled.Servers, func(o raft.Server) bool { return o.ID == serverID(r.Self) }) {
				r.Mesh.SetPeers(peerURLs(s.Settled, r.Self))
			}
			if waitErr = checkTermBound(r.Self, s, statuses); waitErr == nil {
				return peer, s, nil
			}
		}
	}

	return 0, logStatus{}, waitErr
}

// newestLog returns the voter with the most up-to-date log. It returns an error unless all other members
// have responded, none of them leads, and a majority of the voters knows where their logs end.
func newestLog(self uint64, members raft.Configuration, statuses map[uint64]logStatus) (peer uint64, newest logStatus, err error) {
	for _, id := range slices.Sorted(maps.Keys(peerURLs(members, self))) {
		if s, ok := statuses[id]; !ok {
			return 0, logStatus{}, fmt.Errorf("%w, and member %s does not respond", errNeedsLeader, hexID(id))
		} else if s.Leads {
			return 0, logStatus{}, errNeedsLeader
		}
	}

	completeLogs := 0
	ids := voters(members)
	for _, id := range ids {
		s := statuses[id]
		if id == self || s.Last.Index == 0 {
			continue
		}
		completeLogs++
		order := cmp.Or(cmp.Compare(s.Last.Term, newest.Last.Term), cmp.Compare(s.Last.Index, newest.Last.Index))
		winsTie := order == 0 && newest.Repairing
		if order > 0 || winsTie {
			peer = id
			newest = s
		}
	}

	if completeLogs <= len(ids)/2 {
		return 0, logStatus{}, fmt.Errorf("%w, and no majority of the voters has a complete log", errNeedsLeader)
	}
	return peer, newest, nil
}

// changesMembership reports whether a peer has a membership after an index, in its state file or in the
// entries that were copied from its log.
func changesMembership(after uint64, peer logStatus, copied map[uint64]*raft.Log) bool {
	for index, l := range copied {
		if index > after && l.Type == raft.LogConfiguration {
			return true
		}
	}
	return peer.SyncedMembership > after
}

// checkTermBound returns an error unless the responses prove that self was never in a later term than leader.
func checkTermBound(self uint64, leader logStatus, statuses map[uint64]logStatus) error {
	var missing []string
	knownTerms := 0
	ids := voters(leader.Settled)
	for _, id := range ids {
		switch s, ok := statuses[id]; {
		case id == self || (s.VoteLost && s.Term <= leader.Term):
		case !ok || s.Term > leader.Term || s.Membership != leader.Membership:
			missing = append(missing, hexID(id))
		default:
			knownTerms++
		}
	}

	if len(missing) > 0 {
		return fmt.Errorf("this member has lost its vote, and needs the terms of all other voters: waiting for %s; "+
			"if a member is permanently lost, remove it with \"conclave member remove\"", strings.Join(missing, ", "))
	}
	if knownTerms <= len(ids)/2 {
		return errors.New("this member has lost its vote, and no majority of the voters knows its term")
	}
	return nil
}
