package rebuild

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member/repair"
	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// kindRepairStatus asks a member for its status.
const kindRepairStatus mesh.Kind = 44

// statusTimeout bounds the wait for a status.
const statusTimeout = 2 * time.Second

var errBetweenStages = errors.New("this member is starting or stopping")

// status is what a member can contribute to another one's repair.
type status struct {
	Running bool   `json:"running,omitempty"` // otherwise it is in the repair stage
	Leader  bool   `json:"leader,omitempty"`
	Applied uint64 `json:"applied,omitempty"`
	// Checksums: its state file is checksummed.
	Checksums bool `json:"checksums,omitempty"`
	// Membership is the newest one that it knows.
	Membership Membership `json:"membership"`
	// Stuck answers a question with an entry: the member has never applied that entry, has durably given
	// up the value that it needs (see HaltRecord.GivenUp), and cannot restore the value from its log.
	Stuck  bool       `json:"stuck,omitempty"`
	Losses []fsm.Loss `json:"losses,omitempty"` // of its HaltRecord
}

// statusRequest is the payload of kindRepairStatus.
type statusRequest struct {
	// Entry is the entry at which the asking member is halted, without Head. It is zero if there is none.
	Entry fsm.Loss `json:"entry"`
	Key   []byte   `json:"key,omitempty"`
}

// Membership is the membership of one log entry.
type Membership struct {
	Index uint64                    `json:"index"`
	Conf  *conclavepb.Configuration `json:"conf"`
}

// ServeStarting tells peers that this member has not opened its state yet. Without an answer, they would mistake
// it for a version that cannot help. Call it before the mesh connects.
func ServeStarting(m *raftstore.Mesh) {
	m.Handle(kindRepairStatus, func(context.Context, uint64, []byte) ([]byte, error) { return nil, errBetweenStages })
}

// Running is a member whose raft runs.
type Running struct {
	Self          uint64
	Node          *raftstore.Node
	Machine       *fsm.Machine
	HaltRecord    HaltRecord
	UnappliedFrom uint64 // see Options; Machine may have applied more since
}

// ServeRunning makes a running member respond to members that are in the repair stage.
func ServeRunning(m *raftstore.Mesh, r Running) {
	var mu sync.Mutex // guards note
	note := r.HaltRecord
	giveUp := func(entry fsm.Loss) error {
		mu.Lock()
		defer mu.Unlock()
		return note.giveUp(r.Machine.Path(), entry)
	}

	m.Handle(kindRepairStatus, func(_ context.Context, _ uint64, payload []byte) ([]byte, error) {
		var q statusRequest
		if r.Machine.Halted() != nil || json.Unmarshal(payload, &q) != nil {
			return nil, errBetweenStages
		}

		lead, _ := r.Node.Leadership()
		s := status{Running: true, Leader: lead.Leader == r.Self, Applied: r.Machine.Applied(), Stuck: r.stuck(q), Losses: r.HaltRecord.Losses}
		if s.Stuck {
			if err := giveUp(q.Entry); err != nil {
				return nil, err
			}
		}

		s.Checksums = r.Machine.Checksummed()
		s.Membership.Index, s.Membership.Conf = r.Node.Membership()
		return json.Marshal(s)
	})
}

// stuck returns status.Stuck. A member that lacks the value halts when it reaches the entry, but it may
// have no leader to take it there.
func (r Running) stuck(q statusRequest) bool {
	entry := q.Entry
	if entry.Index < r.UnappliedFrom || repair.CopyOf(r.Machine.ReadValue(entry.ID, q.Key)).State != repair.Missing {
		return false
	}
	log := r.Node.Report(func(uint64) string { return "" }).GetLog()
	logIncomplete := log.GetFirstIndex() > 1 || log.GetStartIndex() > 0
	return r.Machine.AwaitBatch() < entry.Index && logIncomplete
}

func (s *Stage) handleStatus(_ context.Context, _ uint64, payload []byte) ([]byte, error) {
	var q statusRequest
	if err := json.Unmarshal(payload, &q); err != nil {
		return nil, err
	}
	note := s.haltRecord.Load()
	stuck := s.stuck.Load() && note.Halt != nil && sameLoss(note.Halt.Entry, q.Entry)
	return json.Marshal(status{Membership: *s.membership.Load(), Stuck: stuck, Losses: note.Losses})
}

// Members returns the newest membership that the stage knows. Safe for concurrent use.
func (s *Stage) Members() *conclavepb.Configuration { return s.membership.Load().Conf }

// updateMembership takes a membership if it is newer than the known one, and dials its members.
func (s *Stage) updateMembership(m Membership) {
	known := s.membership.Load()
	outdated := known != nil && m.Index <= known.Index
	if m.Conf == nil || outdated {
		return
	}
	s.membership.Store(&m)
	urls := map[uint64][]string{}
	for _, server := range m.Conf.GetServers() {
		urls[server.GetId()] = server.GetPeerUrls()
	}
	if _, listed := urls[s.Self]; listed { // otherwise it is from before this member joined
		s.Mesh.SetPeers(urls)
	}
}

// queryPeers asks all members and connected peers, and returns the other members of the newest membership.
func (s *Stage) queryPeers(ctx context.Context) (peers []peer, removed bool) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()

	answers := map[uint64]*peer{}
	var requests sync.WaitGroup
	for _, link := range s.Mesh.Peers() {
		removed = removed || errors.Is(link.LastError, mesh.ErrRemoved)
		p := &peer{id: link.ID}
		answers[p.id] = p
		if link.Inbound || link.Outbound {
			requests.Go(func() { s.queryPeer(ctx, p) })
		}
	}
	requests.Wait()

	for _, id := range slices.Sorted(maps.Keys(answers)) {
		s.updateMembership(answers[id].Membership)
	}

	for _, server := range s.Members().GetServers() {
		p := peer{id: server.GetId()}
		if answer := answers[p.id]; answer != nil {
			p = *answer
		}
		p.failures = s.failures[p.id]
		if p.id != s.Self {
			peers = append(peers, p)
		}
	}
	return peers, removed
}

func (s *Stage) queryPeer(ctx context.Context, p *peer) {
	var q statusRequest
	if h := s.haltRecord.Load().Halt; h != nil {
		q = statusRequest{Entry: fsm.Loss{Index: h.Entry.Index, ID: h.Entry.ID}, Key: h.Key}
	}
	payload, err := json.Marshal(q)
	if err != nil {
		return
	}

	answer, err := s.Mesh.Call(ctx, p.id, kindRepairStatus, payload)
	if refusal, ok := errors.AsType[*mesh.CallError](err); ok && refusal.Code == mesh.CodeNoHandler {
		p.state = outdated
	}

	var reported status
	if err != nil || json.Unmarshal(answer, &reported) != nil {
		return
	}
	p.status = reported
	p.state = repairing
	if reported.Running {
		p.state = running
	}
}
