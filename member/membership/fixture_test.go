package membership

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// fakeHost is member 1 with a real member table and simulated connections. Its other methods are nil.
type fakeHost struct {
	Host
	t         *testing.T
	machine   *fsm.Machine
	index     uint64
	connected map[uint64]time.Time
}

func (h *fakeHost) View() *fsm.View { return h.machine.View() }

func (h *fakeHost) ConnectedSince(id uint64) (time.Time, bool) {
	since, ok := h.connected[id]
	return since, ok
}

func peerURL(id uint64) string { return fmt.Sprintf("http://m%d:2380", id) }

// newCluster returns a Manager without a raft node. spec has one letter for each member, whose ID is
// its position from 1 on:
//
//	V  healthy voter         r  voter that has just reconnected
//	d  voter that is down    u  voter that has never started
//	L  healthy learner       -  no member
func newCluster(t *testing.T, spec string) (*Manager, *fakeHost) {
	t.Helper()
	machine, err := fsm.Open(fsm.Options{Path: filepath.Join(t.TempDir(), "db"), Quota: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := machine.Close(); err != nil {
			t.Error(err)
		}
	})
	h := &fakeHost{t: t, machine: machine}
	h.configure(spec)
	return New(Config{ID: 1, StrictReconfig: true, MaxLearners: 1, HealthInterval: time.Minute, SameURL: strings.EqualFold}, h, nil), h
}

// configure applies a membership. Members that have started publish the name "m" plus their ID.
func (h *fakeHost) configure(spec string) {
	conf := &conclavepb.Configuration{}
	h.connected = map[uint64]time.Time{}
	var started []uint64
	for i, state := range spec {
		id := uint64(i + 1)
		switch state {
		case '-':
			continue
		case 'V', 'L':
			h.connected[id] = time.Now().Add(-time.Hour)
		case 'r':
			h.connected[id] = time.Now()
		}
		conf.Servers = append(conf.Servers, &conclavepb.Server{Id: id, PeerUrls: []string{peerURL(id)}, Learner: state == 'L'})
		if state != 'u' {
			started = append(started, id)
		}
	}
	delete(h.connected, 1) // a member has no connection to itself

	h.index++
	h.machine.Configure(h.index, 1, conf)
	h.machine.Publish()
	for _, id := range started {
		h.publish(id, fmt.Sprint("m", id))
	}
}

func (h *fakeHost) publish(id uint64, name string) {
	h.apply(fsm.KindAttributes, &conclavepb.Attributes{Member: id, Name: name, Level: fsm.NewestLevel})
}

func (h *fakeHost) apply(kind fsm.Kind, request proto.Message) {
	h.index++
	entry, err := fsm.AppendRequest(fsm.AppendHeader(nil, 1, h.index), kind, fsm.ByMember, request)
	if err != nil {
		h.t.Fatal(err)
	}
	h.machine.Command(h.index, 1, 0, entry)
	h.machine.Publish()
}
