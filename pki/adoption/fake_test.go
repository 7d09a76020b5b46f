package adoption

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/pki/pkitest"
	"github.com/conclave-kv/conclave/pki/vault"
)

// fakeCluster has the members 1 to 3, which are ready to adopt. Member 1 leads.
type fakeCluster struct {
	t      *testing.T
	secret *vault.Secret
	hosts  []*fakeHost

	mu      sync.Mutex
	state   Cluster
	created []*pb.OldAccess
	// before is called under mu before each step of any member.
	before func(step string)
}

type fakeHost struct {
	*Service
	oldTLS   *pb.OldAccess // replaces its plaintext URL
	c        *fakeCluster
	id       uint64
	secret   *vault.Secret
	phase    pb.MemberAdoption_Phase
	down     bool
	unproved bool
	diskErr  error
	handlers map[mesh.Kind]mesh.Handler
}

func newFakeCluster(t *testing.T) *fakeCluster {
	c := &fakeCluster{t: t, secret: pkitest.NewSecret(t), state: Cluster{Leader: 1}, before: func(string) {}}
	for id := uint64(1); id <= 3; id++ {
		h := &fakeHost{c: c, id: id, secret: c.secret, phase: pb.MemberAdoption_PENDING}
		h.start()
		c.hosts = append(c.hosts, h)
		c.state.Members = append(c.state.Members, Member{ID: id, Name: fmt.Sprint("m", id)})
	}
	return c
}

func (c *fakeCluster) prove(secret *vault.Secret) []byte {
	proof, err := Prove(secret, c.hosts[1].status(c.t.Context(), c.state))
	if err != nil {
		c.t.Fatal(err)
	}
	return proof
}

// adopt sends the request to a follower.
func (c *fakeCluster) adopt(proof []byte) (*pb.AdoptionStatus, error) {
	return c.hosts[1].Adopt(c.t.Context(), &pb.AdoptRequest{Proof: proof})
}

func (c *fakeCluster) closed() (n int) {
	for _, h := range c.hosts {
		if h.phase == pb.MemberAdoption_CLOSED {
			n++
		}
	}
	return n
}

// start simulates a restart, which keeps only the phase.
func (h *fakeHost) start() {
	h.down = false
	h.handlers = map[mesh.Kind]mesh.Handler{}
	h.Service = New(h.id, h, h)
}

// step calls do, unless the member is down.
func (h *fakeHost) step(name string, do func() error) error {
	h.c.mu.Lock()
	defer h.c.mu.Unlock()
	h.c.before(name)
	if h.down {
		return mesh.ErrUnreachable
	}
	return do()
}

func noop() error { return nil }

func (h *fakeHost) Ready() bool                           { return true }
func (h *fakeHost) Sync(context.Context) error            { return h.step("sync", noop) }
func (h *fakeHost) Handle(kind mesh.Kind, f mesh.Handler) { h.handlers[kind] = f }
func (h *fakeHost) Proved(id uint64) bool                 { return !h.c.hosts[id-1].unproved }

func (h *fakeHost) Call(ctx context.Context, id uint64, kind mesh.Kind, payload []byte) ([]byte, error) {
	to := h.c.hosts[id-1]
	if err := h.step("send", noop); err != nil {
		return nil, err
	}
	if err := to.step("receive", noop); err != nil {
		return nil, err
	}
	response, err := to.handlers[kind](ctx, h.id, payload)
	return response, to.step("respond", func() error { return err })
}

func (h *fakeHost) Phase() pb.MemberAdoption_Phase {
	h.c.mu.Lock()
	defer h.c.mu.Unlock()
	if h.c.created != nil {
		return pb.MemberAdoption_ADOPTED
	}
	return h.phase
}

// Describe returns a forged URL while the leader still has old sessions.
func (h *fakeHost) Describe() *pb.MemberAdoption {
	url := fmt.Sprint("http://m", h.id)
	if h.c.hosts[0].Phase() == pb.MemberAdoption_PENDING {
		url = "http://forged"
	}
	return &pb.MemberAdoption{
		TrustDomain: h.secret.TrustDomain(), OldAccess: cmp.Or(h.oldTLS, &pb.OldAccess{HttpUrls: []string{url}}),
		OldClients: []*pb.OldClient{{Address: "192.0.2.1"}},
	}
}

func (h *fakeHost) Cluster() Cluster {
	h.c.mu.Lock()
	defer h.c.mu.Unlock()
	c := h.c.state
	c.Members = slices.Clone(c.Members)
	for i, other := range h.c.hosts {
		c.Members[i].Migrated = h.c.created != nil && !other.down
	}
	return c
}

func (h *fakeHost) Unseal(purpose string, sealed []byte) ([]byte, error) {
	return h.secret.Unseal(purpose, sealed)
}

func (h *fakeHost) CloseOldPeers() error {
	return h.step("close", func() error {
		if h.id != 1 && h.c.closed() == 0 {
			h.c.t.Errorf("member %d closes before the leader", h.id)
		}
		if h.diskErr == nil {
			h.phase = pb.MemberAdoption_CLOSED
		}
		return h.diskErr
	})
}

func (h *fakeHost) CreateCAs(_ context.Context, old []*pb.OldAccess) error {
	return h.step("create", func() error {
		if h.c.closed() != len(h.c.state.Members) || h.c.created != nil {
			h.c.t.Errorf("the CAs are created with %d closed members; earlier ones: %v", h.c.closed(), h.c.created)
		}
		h.c.created = old
		return nil
	})
}
