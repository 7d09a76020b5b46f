package certuse

import (
	"context"
	"math/big"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/health"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/mesh"
)

// kindCertificateUses requests a member's CertificateUses. The number is part of the members' protocol.
const kindCertificateUses mesh.Kind = 86

// peerTimeout bounds the wait for the other members.
const peerTimeout = 1500 * time.Millisecond

// Peers connects a Tracker to those of the other members, as mesh.Mesh does.
type Peers interface {
	Handle(mesh.Kind, mesh.Handler)
	Call(ctx context.Context, member uint64, kind mesh.Kind, payload []byte) ([]byte, error)
}

// Overdue returns, for each user, the earliest expiry among the certificates that need attention.
func (t *Tracker) Overdue() map[string]time.Time {
	now := t.o.Now().Unix()
	local := t.local()

	overdue := map[string]time.Time{}
	for serial, h := range t.histories() {
		if !h.needsAttention(h.recorded().merge(local[serial]), now) {
			continue
		}
		if earliest, ok := overdue[h.GetSubject()]; !ok || h.GetNotAfter() < earliest.Unix() {
			overdue[h.GetSubject()] = time.Unix(h.GetNotAfter(), 0)
		}
	}
	return overdue
}

// Notices returns a warning if any certificate needs attention. Every user can read it, so it names none.
func (t *Tracker) Notices() []*pb.Notice {
	if len(t.Overdue()) == 0 {
		return nil
	}
	return []*pb.Notice{health.ClientCertificatesOverdue.New(nil).Notice()}
}

// Annotate adds the use on all members to records. It returns the names of the members that did not report.
func (t *Tracker) Annotate(ctx context.Context, records []*pb.CertificateRecord) (silent []string) {
	if len(records) == 0 {
		return nil
	}

	uses, silent := t.collect(ctx)
	histories := t.histories()
	now := t.o.Now().Unix()

	for _, r := range records {
		number, ok := new(big.Int).SetString(r.GetSerial(), 16)
		if !ok {
			continue
		}

		serial := string(number.Bytes())
		if h := histories[serial]; h != nil {
			u := h.recorded().merge(uses[serial])
			r.Seen = max(r.Seen, u.lastSeen)
			r.Use = h.describe(u, len(silent) == 0)
			r.Renewed = h.renewed != 0
			r.NeedsAttention = h.needsAttention(u, now)
		}
	}
	return silent
}

// collect returns the uses on all members, by serial number.
func (t *Tracker) collect(ctx context.Context) (uses map[string]use, silent []string) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()

	uses = t.local()
	var mu sync.Mutex
	var calls sync.WaitGroup
	for id, name := range t.o.Cluster.OtherMembers() {
		calls.Go(func() {
			report, err := t.request(ctx, id)

			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				silent = append(silent, name)
				return
			}
			for _, u := range report.GetUses() {
				s := u.GetSighting()
				remote := use{open: u.GetConnections(), lastSeen: s.GetAt(), handshake: s.GetHandshake(), successor: s.GetSuccessorHandshake()}
				uses[string(s.GetSerial())] = remote.merge(uses[string(s.GetSerial())])
			}
		})
	}
	calls.Wait()

	slices.Sort(silent)
	return uses, silent
}

func (t *Tracker) request(ctx context.Context, member uint64) (*pb.CertificateUses, error) {
	response, err := t.o.Peers.Call(ctx, member, kindCertificateUses, nil)
	if err != nil {
		return nil, err
	}

	report := new(pb.CertificateUses)
	return report, proto.Unmarshal(response, report)
}

// respond may be called while the member starts. It has no entries then, and so does not use the Cluster.
func (t *Tracker) respond(context.Context, uint64, []byte) ([]byte, error) {
	report := new(pb.CertificateUses)
	for serial, u := range t.local() {
		report.Uses = append(report.Uses, &pb.CertificateUses_Use{Sighting: u.sighting(serial), Connections: u.open})
	}
	return proto.Marshal(report)
}
