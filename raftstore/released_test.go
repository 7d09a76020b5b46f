package raftstore_test

import (
	"context"
	"errors"
	"math"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/raftstore"
)

// instantLog is the log that a program with a raft of its own gives to its Transport.
type instantLog struct{}

func (instantLog) Durable() uint64                  { return math.MaxUint64 }
func (instantLog) Flush(<-chan struct{}) error      { return nil }
func (instantLog) SilentLeader() raft.ServerAddress { return "" }
func (instantLog) Term() uint64                     { return 0 }
func (instantLog) Begin() uint64                    { return 0 }
func (instantLog) Voter(wanted string) string       { return wanted }
func (instantLog) Refused(_, _ uint64)              {}

// A program written for the first release still compiles, because names that moved are still in
// this package.
func TestMesh_releasedNames(t *testing.T) {
	var cfg raftstore.MeshConfig
	cfg.Self = 1
	cfg.ClusterID = 2
	cfg.Log = zerolog.Nop()
	cfg.ElectionTimeout = time.Second
	cfg.Admit = func(h raftstore.Hello) error { return raftstore.NewClaims().Admit(h) }

	m := raftstore.NewMesh(cfg)
	defer m.Close()
	m.Watch(func() bool { return true })
	m.PushCommit(1)
	if transport := m.Transport(instantLog{}); transport.LocalAddr() != "0000000000000001" {
		t.Errorf("this is %s", transport.LocalAddr())
	}

	var handle raftstore.Handler = func(context.Context, uint64, []byte) ([]byte, error) {
		return nil, &raftstore.CallError{Code: raftstore.CodeBusy, Text: "busy"}
	}
	for i, kind := range []raftstore.Kind{
		raftstore.KindConfirm, raftstore.KindReadIndex, raftstore.KindClaim, raftstore.KindForward, raftstore.KindLevel, raftstore.KindChange,
		raftstore.KindHung, raftstore.KindDefragTurn, raftstore.KindHashKV, raftstore.KindLeaseRenew, raftstore.KindLeaseTTL,
	} {
		if m.Handle(kind, handle); kind != raftstore.Kind(i+1) {
			t.Errorf("kind %d is %d", i+1, kind)
		}
	}

	peers := append([]raftstore.PeerStatus(nil), m.Peers()...)
	_, err := m.Call(t.Context(), 2, raftstore.KindLevel, nil)
	if len(peers) > 0 || !errors.Is(err, raftstore.ErrUnreachable) {
		t.Errorf("peers %v, and a call to one: %v", peers, err)
	}
	for _, unrelated := range []error{
		raftstore.ErrBusy, raftstore.ErrConnectionLost, raftstore.ErrDuplicate, raftstore.ErrMeshClosed, raftstore.ErrNotMember,
		raftstore.ErrOtherCluster, raftstore.ErrRefused, raftstore.ErrRemoved, raftstore.ErrTooLarge, &raftstore.RefusedError{},
	} {
		if errors.Is(err, unrelated) {
			t.Errorf("%v is %v", err, unrelated)
		}
	}
}
