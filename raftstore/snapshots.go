package raftstore

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// errNoRestore refuses to replace the state through raft itself.
var errNoRestore = errors.New("raftstore: the state is never restored through raft")

// sendSlotTimeout bounds how long an install waits until this member has sent another one. An install
// that takes longer than that uses little bandwidth, and must not keep another member waiting.
const sendSlotTimeout = 2 * time.Minute

// snapshotStore is the state file as raft sees it. Raft starts from its position, and sends its
// content to members that are too far behind. Raft stores nothing in it.
type snapshotStore struct {
	machine Machine
	slot    chan struct{} // with room for one; full while an install is being sent
	holds   *logHolds
	quit    <-chan struct{} // the raft instance ends
}

func (n *Node) snapshotStore(quit <-chan struct{}) snapshotStore {
	return snapshotStore{machine: n.cfg.Machine, slot: n.snapshotSendSem, holds: n.holds, quit: quit}
}

// List returns the state file as the only snapshot, or none if the file is new.
func (s snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	synced := s.machine.Synced()
	if index, _ := synced.Position(); index == 0 {
		return nil, nil
	}
	return []*raft.SnapshotMeta{metaOf(synced)}, nil
}

func metaOf(at Synced) *raft.SnapshotMeta {
	index, term := at.Position()
	confIndex, conf := at.Membership()
	return &raft.SnapshotMeta{
		Version:            raft.SnapshotVersionMax,
		ID:                 "state",
		Index:              index,
		Term:               term,
		Configuration:      encodeConfiguration(conf),
		ConfigurationIndex: confIndex,
	}
}

// Create returns an error. Raft does not make snapshots here, because the log is truncated
// without it: see truncation.
func (s snapshotStore) Create(raft.SnapshotVersion, uint64, uint64, raft.Configuration, uint64, raft.Transport) (raft.SnapshotSink, error) {
	return nil, raft.ErrNothingNewToSnapshot
}

// Open returns the present state file. The metadata and the content come from the same
// transaction. Open waits while this member sends a snapshot to another one.
func (s snapshotStore) Open(string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	release, err := s.acquireSlot()
	if err != nil {
		return nil, nil, err
	}

	synced, _ := s.machine.Synced().Position()
	hold := s.holds.retain(synced) // the snapshot is of that position or a later one
	snapshot, err := s.machine.Snapshot()
	if err != nil {
		s.holds.release(hold, false)
		release()
		return nil, nil, fmt.Errorf("open a snapshot of the state: %w", err)
	}

	meta := metaOf(snapshot)
	meta.Size = snapshot.Size()
	s.holds.setSize(hold, meta.Size)
	return meta, newSnapshotReader(snapshot, func(read bool) {
		s.holds.release(hold, read)
		release()
	}), nil
}

// acquireSlot waits until no other install is being sent, but no longer than sendSlotTimeout.
func (s snapshotStore) acquireSlot() (release func(), err error) {
	timeout := time.NewTimer(sendSlotTimeout)
	defer timeout.Stop()
	select {
	case s.slot <- struct{}{}:
		return func() { <-s.slot }, nil
	case <-timeout.C:
		return func() {}, nil
	case <-s.quit:
		return nil, raft.ErrRaftShutdown
	}
}

// snapshotReader reads a Snapshot. A goroutine writes the Snapshot into a pipe. Close ends it
// and waits for it.
type snapshotReader struct {
	pipe     *io.PipeReader
	snapshot Snapshot
	written  chan struct{}
	onClose  func(read bool)
	read     bool
}

// newSnapshotReader starts the goroutine. Close calls ended, and tells it whether anything was
// read.
func newSnapshotReader(snapshot Snapshot, ended func(read bool)) *snapshotReader {
	r, w := io.Pipe()
	s := &snapshotReader{pipe: r, snapshot: snapshot, written: make(chan struct{}), onClose: ended}
	go func() {
		defer close(s.written)
		_, err := snapshot.WriteTo(w)
		w.CloseWithError(err)
	}()
	return s
}

func (s *snapshotReader) Read(p []byte) (int, error) {
	s.read = true
	return s.pipe.Read(p)
}

// Close ends the reader, even in the middle of the Snapshot.
func (s *snapshotReader) Close() error {
	_ = s.pipe.Close() // documented to return nil
	<-s.written
	err := s.snapshot.Close()
	s.onClose(s.read)
	return err
}
