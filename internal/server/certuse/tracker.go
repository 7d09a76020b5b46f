package certuse

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/wait"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/ledger"
)

const (
	// handshakeLevel is the feature level from which the ledger records handshakes.
	handshakeLevel = 9
	// recordInterval is the pause between two entries in the log, and the timeout of each.
	recordInterval = 5 * time.Second
	// keptUnknown is how long a member waits for the record of a certificate that has disconnected, in seconds.
	keptUnknown = 60
	// maxEntries bounds the certificates without a connection. It is twice the capacity of the inventory.
	maxEntries = 1 << 17
	// maxPredecessors bounds the work of a handshake.
	maxPredecessors = 8
)

// Cluster is the running member.
type Cluster interface {
	Ledger() *ledger.View
	Level() uint32
	ProposeTrust(ctx context.Context, cmd []byte) error
	// OtherMembers returns the names of the other members that have ever started, by ID.
	OtherMembers() map[uint64]string
}

// Options configure a Tracker. All are required.
type Options struct {
	Cluster Cluster
	Peers   Peers
	Now     func() time.Time
	Log     zerolog.Logger
}

// A Tracker knows how certificates are used on one member. It is safe for concurrent use.
type Tracker struct {
	o Options

	mu sync.Mutex
	// entries are by SHA-256, because a certificate of another CA can have the serial number of one of ours.
	entries map[string]*entry

	cacheMu sync.Mutex
	view    *ledger.View
	cached  map[string]*history // of view
}

type entry struct {
	use
	serial []byte
}

// New returns a Tracker, which responds to its peers from now on.
func New(o Options) *Tracker {
	t := &Tracker{o: o, entries: map[string]*entry{}}
	o.Peers.Handle(kindCertificateUses, t.respond)
	return t
}

// Connected records a completed handshake. Call closed, once or more, when the connection closes.
func (t *Tracker) Connected(cert *x509.Certificate) (closed func()) {
	now := t.o.Now().Unix()
	hash := sha256.Sum256(cert.Raw)
	predecessors := t.predecessors(cert, now)

	t.mu.Lock()
	defer t.mu.Unlock()
	for _, i := range predecessors {
		t.entry(i.GetSha256(), i.GetSerial()).successor = now
	}
	e := t.entry(hash[:], cert.SerialNumber.Bytes())
	e.open++
	e.handshake = now

	return sync.OnceFunc(func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		e.open--
		e.seen = t.o.Now().Unix()
		if e.open == 0 && len(t.entries) > maxEntries {
			delete(t.entries, string(hash[:]))
		}
	})
}

// entry requires t.mu.
func (t *Tracker) entry(hash, serial []byte) *entry {
	if t.entries[string(hash)] == nil {
		t.entries[string(hash)] = &entry{serial: serial}
	}
	return t.entries[string(hash)]
}

// predecessors returns the unexpired certificates that cert renews, directly or not. After an expiry, a handshake
// with the renewal proves nothing: it may be the timer's, and the old one has no more handshakes to contradict it.
func (t *Tracker) predecessors(cert *x509.Certificate, now int64) (list []*pb.Issued) {
	if !t.Tracks(cert) {
		return nil
	}

	view := t.o.Cluster.Ledger()
	i := predecessor(view, view.Record(cert.SerialNumber.Bytes()))
	for i.GetNotAfter() > now && len(list) < maxPredecessors {
		list = append(list, i)
		i = predecessor(view, i)
	}
	return list
}

// Tracks reports whether the rule covers a client's certificate.
func (t *Tracker) Tracks(cert *x509.Certificate) bool {
	return t.o.Cluster.Ledger().InInventory(cert.SerialNumber.Bytes(), cert.Raw)
}

// histories returns historiesOf the current ledger. Callers must not change them.
func (t *Tracker) histories() map[string]*history {
	t.cacheMu.Lock()
	defer t.cacheMu.Unlock()
	if view := t.o.Cluster.Ledger(); view != t.view {
		t.view = view
		t.cached = historiesOf(view)
	}
	return t.cached
}

// local returns the uses on this member, by serial number. It forgets certificates that are not in the inventory.
func (t *Tracker) local() map[string]use {
	now := t.o.Now().Unix()
	uses := map[string]use{}

	t.mu.Lock()
	defer t.mu.Unlock()
	for hash, e := range t.entries {
		if e.open > 0 {
			e.seen = now
		}
		if string(t.o.Cluster.Ledger().Record(e.serial).GetSha256()) == hash {
			uses[string(e.serial)] = e.use
		} else if now-e.seen > keptUnknown {
			delete(t.entries, hash)
		}
	}
	return uses
}

// Run records uses in the ledger until ctx ends.
func (t *Tracker) Run(ctx context.Context) {
	for wait.For(ctx, recordInterval) {
		if err := t.record(ctx); err != nil {
			t.o.Log.Debug().Err(err).Msg("cannot record the use of certificates; retrying")
		}
	}
}

func (t *Tracker) record(ctx context.Context) error {
	list := t.unrecorded()
	if len(list) == 0 {
		return nil
	}

	cmd, err := ledger.See(list[:min(len(list), ledger.MaxSightings)])
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, recordInterval)
	defer cancel()
	return t.o.Cluster.ProposeTrust(ctx, cmd)
}

// unrecorded returns the uses on this member that change the facts in the ledger.
func (t *Tracker) unrecorded() (list []*pb.Sighting) {
	histories := t.histories()
	for serial, u := range t.local() {
		u = u.recordable(t.o.Cluster.Level())
		if h := histories[serial]; h != nil && h.facts(h.recorded()) != h.facts(h.recorded().plus(u)) {
			list = append(list, u.sighting(serial))
		}
	}
	return list
}

// recordable returns the part of u that all members at a feature level can apply.
func (u use) recordable(level uint32) use {
	if level < handshakeLevel {
		return use{seen: u.seen}
	}
	return u
}

func (u use) sighting(serial string) *pb.Sighting {
	return &pb.Sighting{Serial: []byte(serial), At: u.seen, Handshake: u.handshake, SuccessorHandshake: u.successor}
}
