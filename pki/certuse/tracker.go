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
	// recordInterval is the pause between two entries in the log, and the timeout of each.
	recordInterval = 5 * time.Second
	// unknownRetention is how long a member waits for the record of a certificate that has disconnected, in seconds.
	unknownRetention = 60
	// maxEntries bounds the certificates without a connection. It is twice the capacity of the inventory.
	maxEntries = 1 << 17
)

// Cluster is the running member.
type Cluster interface {
	Ledger() *ledger.View
	Propose(ctx context.Context, cmd []byte) error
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
	first  int64 // time of the first handshake, in Unix seconds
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

	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.entries[string(hash[:])]
	if e == nil {
		e = &entry{serial: cert.SerialNumber.Bytes(), first: now}
		t.entries[string(hash[:])] = e
	}
	e.open++
	e.handshake = now

	return sync.OnceFunc(func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		e.open--
		e.lastSeen = t.o.Now().Unix()
		if e.open == 0 && len(t.entries) > maxEntries {
			delete(t.entries, string(hash[:]))
		}
	})
}

// addSwitch records the first handshake with a renewed certificate on its predecessor. Later handshakes say nothing
// about other copies of the old certificate. A handshake after the old one has expired is ignored too: it may come from
// the renewal timer, and the old certificate can no longer connect to show that it is still in use.
func (e *entry) addSwitch(uses map[string]use, view *ledger.View) {
	renewal := view.Record(e.serial)
	old := predecessor(view, renewal)
	recorded := old.GetSuccessorHandshake() >= renewal.GetAt()
	if old == nil || recorded || e.first >= old.GetNotAfter() {
		return
	}

	serial := string(old.GetSerial())
	uses[serial] = uses[serial].merge(use{successor: max(e.first, renewal.GetAt())}) // the issuer's clock may be ahead
}

// Tracks reports whether a client's certificate is in the inventory of the built-in CA.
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
			e.lastSeen = now
		}

		view := t.o.Cluster.Ledger()
		if string(view.Record(e.serial).GetSha256()) == hash {
			uses[string(e.serial)] = e.merge(uses[string(e.serial)])
			e.addSwitch(uses, view)
		} else if now-e.lastSeen > unknownRetention {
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
	return t.o.Cluster.Propose(ctx, cmd)
}

// unrecorded returns the uses on this member that change the facts in the ledger.
func (t *Tracker) unrecorded() (list []*pb.Sighting) {
	histories := t.histories()
	for serial, u := range t.local() {
		if h := histories[serial]; h != nil && h.facts(h.recorded()) != h.facts(h.recorded().merge(u)) {
			list = append(list, u.sighting(serial))
		}
	}
	return list
}

func (u use) sighting(serial string) *pb.Sighting {
	return &pb.Sighting{Serial: []byte(serial), At: u.lastSeen, Handshake: u.handshake, SuccessorHandshake: u.successor}
}
