package raftstore

import (
	"bytes"
	"cmp"
	"encoding/binary"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// The keys of raft's vote in the stable store.
var (
	keyLastVoteTerm = []byte("LastVoteTerm")
	keyLastVoteCand = []byte("LastVoteCand")
)

// unknownCandidate matches no member's address.
var unknownCandidate = []byte("unknown")

// voteStore is the stable store of one instance of raft. Only raft's main loop uses it.
//
// The library stores a vote as two writes, the term and then the candidate (hashicorp/raft issue
// 661). A crash between them pairs the new term with the previous candidate. The library then
// grants that candidate a "duplicate" vote without comparing the logs, which can elect a leader
// that lacks committed entries. voteStore prevents that in two ways:
//   - It writes the term and the candidate atomically, under the library's own keys.
//   - It hides the candidate of a vote that was cast before this instance started, because versions
//     up to 0.2.0 may have left it half-written. The member then rejects every further request in
//     that term, which is always safe.
//
// The library also stores a new term and the vote in it one after the other, which doubles the time of an
// election on a slow disk. voteStore writes the expected vote together with the term. The library still
// decides, and its own write is skipped only if it is the same. A vote that is stored but never sent is harmless.
type voteStore struct {
	*wal.Log
	// beginTerm is called before a new term is stored. It returns the candidate for which raft is about to vote
	// in that term, or nil.
	beginTerm func(term uint64) []byte

	current   uint64 // the term that this instance has last stored; 0: none
	expected  []byte // the candidate that was stored with current, until raft casts a vote
	term      uint64 // of the vote that raft is storing
	candidate []byte // of the last vote of this instance; nil: none
}

// SetUint64 stores a number. It defers the term of a vote until Set receives the candidate.
func (s *voteStore) SetUint64(key []byte, value uint64) error {
	if bytes.Equal(key, keyCurrentTerm) {
		return s.setTerm(value)
	}
	if !bytes.Equal(key, keyLastVoteTerm) {
		return s.Log.SetUint64(key, value)
	}
	s.term = value
	return nil
}

// setTerm stores the current term, together with the expected vote.
func (s *voteStore) setTerm(term uint64) error {
	starting := s.current == 0 // raft then stores the term that it has just read
	if !starting && term == s.current {
		return nil // a candidate has found the leader of its term
	}

	var expected []byte
	if !starting {
		expected = s.beginTerm(term)
	}

	settings := []wal.Setting{{Key: keyCurrentTerm, Value: binary.LittleEndian.AppendUint64(nil, term)}}
	if expected != nil {
		settings = append(settings, voteSettings(term, expected)...)
	}
	if err := s.SetAll(settings...); err != nil {
		return err
	}

	s.current = term
	s.expected = expected
	return nil
}

// voteSettings returns the stored form of a vote. The term is last because it makes the vote count: raft ignores
// the candidate of a past term.
func voteSettings(term uint64, candidate []byte) []wal.Setting {
	return []wal.Setting{
		{Key: keyLastVoteCand, Value: candidate},
		{Key: keyLastVoteTerm, Value: binary.LittleEndian.AppendUint64(nil, term)},
	}
}

// Set stores a value. It stores the candidate of a vote together with its term.
func (s *voteStore) Set(key, value []byte) error {
	if !bytes.Equal(key, keyLastVoteCand) {
		return s.Log.Set(key, value)
	}

	stored := s.expected != nil && s.term == s.current && bytes.Equal(value, s.expected)
	s.expected = nil
	s.candidate = nil
	if !stored {
		if err := s.SetAll(voteSettings(s.term, value)...); err != nil {
			return err
		}
	}

	s.candidate = value
	return nil
}

// GetUint64 reads a number. It hides a vote that is only expected, so that raft makes all its checks.
func (s *voteStore) GetUint64(key []byte) (uint64, error) {
	if s.expected != nil && bytes.Equal(key, keyLastVoteTerm) {
		return 0, nil
	}
	return s.Log.GetUint64(key)
}

// Get reads a value. It returns the candidate of a vote only if this instance cast that vote.
func (s *voteStore) Get(key []byte) ([]byte, error) {
	switch {
	case !bytes.Equal(key, keyLastVoteCand):
		return s.Log.Get(key)
	case s.candidate == nil:
		return unknownCandidate, nil
	}
	return s.candidate, nil
}

// beginTerm is voteStore.beginTerm for an instance. A candidate also announces itself, so that no other member
// stands while it waits for its disk.
func (n *Node) beginTerm(in *instance, term uint64) (candidate []byte) {
	if n.raft() != in {
		return nil // still starting
	}

	if in.State() == raft.Candidate { // for any other new term, raft first becomes a follower
		in.transport.campaign.recordStart()
		if n.mayLead() {
			n.notifyVoters(kindCandidacy, term)
		}
		return []byte(in.transport.LocalAddr())
	}

	request := in.voteRequest
	last := in.LastIndex()
	lastTerm := termAt(n.logs, last) // 0 if the log is empty
	upToDate := cmp.Or(cmp.Compare(request.LastLogTerm, lastTerm), cmp.Compare(request.LastLogIndex, last)) >= 0
	if request.Term == term && lastTerm != 0 && upToDate {
		return request.Addr
	}
	return nil
}

// handleCandidacy records the announcement of a candidate.
func (n *Node) handleCandidacy(_ uint64, payload []byte) ([]byte, bool) {
	var msg conclavepb.Confirm
	if proto.Unmarshal(payload, &msg) == nil {
		n.raft().transport.campaign.recordCompetitor(msg.Term, n.electionTime())
	}
	return nil, true
}
