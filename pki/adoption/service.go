package adoption

import (
	"context"
	"crypto/rand"
	"sync"

	"google.golang.org/protobuf/proto"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/mesh"
)

// Calls between members. The numbers are part of their protocol.
const (
	// kindAdoptionReport requests a member's MemberAdoption.
	kindAdoptionReport mesh.Kind = 68
	// kindCloseOldPeers has the proof. The member closes its old peer transport, and then reports.
	kindCloseOldPeers mesh.Kind = 69
	// kindAdopt has the proof, and asks the leader to run the adoption.
	kindAdopt mesh.Kind = 70
)

// Peers connects a Service to those of the other members, as mesh.Mesh does.
type Peers interface {
	Handle(mesh.Kind, mesh.Handler)
	Call(ctx context.Context, member uint64, kind mesh.Kind, payload []byte) ([]byte, error)
	Proved(member uint64) bool
}

// Host is the member that a Service works for. Until it is Ready, only Phase is called.
type Host interface {
	Ready() bool
	Phase() pb.MemberAdoption_Phase
	// Describe returns a new report with the member's trust domain, and with its old clients.
	Describe() *pb.MemberAdoption
	Cluster() Cluster
	// Sync waits until the member has applied everything that is committed.
	Sync(context.Context) error
	// Unseal is vault.Secret.Unseal with the member's cluster secret. It is not called in the phase NONE.
	Unseal(purpose string, sealed []byte) ([]byte, error)
	// CloseOldPeers makes the phase CLOSED durable, and returns when no old session is open.
	CloseOldPeers() error
	CreateCAs(context.Context, []*pb.OldAccess) error
}

// Cluster is the replicated state, as one member knows it.
type Cluster struct {
	Leader  uint64
	Members []Member
}

// Member is a voter or a learner.
type Member struct {
	ID uint64
	// Name is the member's name, or its hexadecimal ID if it has never started.
	Name string
	// Migrated: it has certificates of the built-in CA, and its peer URLs require TLS.
	Migrated bool
}

// Service is one member's part in an adoption.
type Service struct {
	pb.UnimplementedAdoptionServer
	self      uint64
	host      Host
	peers     Peers
	challenge []byte
	running   chan struct{} // semaphore that allows one run at a time
	// membership is locked by a run, and read-locked by each membership change.
	membership sync.RWMutex
}

// New returns the Service of the member self, which responds to its peers from now on.
func New(self uint64, host Host, peers Peers) *Service {
	s := &Service{self: self, host: host, peers: peers, challenge: make([]byte, challengeSize), running: make(chan struct{}, 1)}
	_, _ = rand.Read(s.challenge) // never fails
	for _, kind := range []mesh.Kind{kindAdoptionReport, kindCloseOldPeers, kindAdopt} {
		peers.Handle(kind, func(ctx context.Context, _ uint64, proof []byte) ([]byte, error) {
			report, err := s.handle(ctx, kind, proof)
			if err != nil {
				return nil, err
			}
			return proto.Marshal(report)
		})
	}
	return s
}

// handle serves a call of any member, and returns this member's report afterwards.
func (s *Service) handle(ctx context.Context, kind mesh.Kind, proof []byte) (_ *pb.MemberAdoption, err error) {
	switch {
	case !s.host.Ready():
		err = errStarting
	case kind == kindCloseOldPeers:
		err = s.closeOldPeers(proof)
	case kind == kindAdopt:
		err = s.run(ctx, proof)
	}
	if err != nil {
		return nil, err
	}
	return s.report(), nil
}

// call is handle on any member, including this one.
func (s *Service) call(ctx context.Context, member uint64, kind mesh.Kind, proof []byte) (*pb.MemberAdoption, error) {
	if member == s.self {
		return s.handle(ctx, kind, proof)
	}
	response, err := s.peers.Call(ctx, member, kind, proof)
	if err != nil {
		return nil, err
	}
	report := new(pb.MemberAdoption)
	return report, proto.Unmarshal(response, report)
}

func (s *Service) adopted() bool { return s.host.Phase() == pb.MemberAdoption_ADOPTED }

// BeginChange reports whether the leader may change the membership now. If so, no run starts until end is called.
// After an interrupted run only additions are refused, so that a lost member can be removed.
func (s *Service) BeginChange(adds bool) (end func(), ok bool) {
	if s.adopted() {
		return func() {}, true
	}
	if !s.membership.TryRLock() {
		return nil, false
	}
	if adds && s.host.Phase() == pb.MemberAdoption_CLOSED {
		s.membership.RUnlock()
		return nil, false
	}
	return s.membership.RUnlock, true
}
