package pki_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/pki/pkitest"
	"github.com/conclave-kv/conclave/pki/vault"
)

var (
	schedules = flag.Uint64("schedules", testkit.Cases[uint64](1, 4), "how many schedules TestYears runs")
	firstSeed = flag.Uint64("first", 1, "seed of the first schedule")
)

const (
	day  = 24 * time.Hour
	year = 365 * day
)

// TestYears runs a cluster for twelve years of fake time, under a seeded schedule of events. Members' PKI, data
// directories, the ledger, the notices and TLS are real. Consensus is a shared ledger, which is also the only data.
//
//   - An operator who follows the notices has no outage (outage).
//   - One who ignores them was warned (outage), and gets back by following the error, with the same ledger
//     unless the peer CA has expired too (repair).
//   - A credential works until it expires, is revoked or is retired, and never again (checkCredential).
//   - Clients renew by the plan of package renewal, and get the lifetime that was first asked for (renew).
//   - A context survives any pause of under 80 days, unless its CA is about to expire (runClients).
//
// A seed fixes the events, but not the keys or the jitter of renewals.
func TestYears(t *testing.T) {
	testkit.SkipUnderRace(t, "the model takes one step at a time")
	t.Parallel()
	for seed := *firstSeed; seed < *firstSeed+*schedules; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Until(pkitest.Start))
				w := newWorld(t, seed)
				for time.Since(pkitest.Start) < 12*year {
					w.step()
				}
			})
		})
	}
}

// A world has a cluster, its clients and its operator. The true time is time.Now.
type world struct {
	t       *testing.T
	seed    uint64
	rand    *rand.Rand
	history []string

	attentive bool // the operator follows warnings, and not only errors
	restless  bool // the operator also replaces CAs without being asked to
	warned    bool // the last status announced the expiry of a CA

	log    *pki.FakeLog
	secret *vault.Secret
	hosts  []*host
	lastID uint64
	backup *backup

	clients     []*client
	credentials []*credential // also replaced ones, until they have expired
}

// A backup is a snapshot, with what was true at its time.
type backup struct {
	ledger      []*ledger.Changes
	secret      *vault.Secret
	peerExpiry  time.Time
	credentials []credential
}

// newWorld forms a cluster. Any four consecutive seeds have all kinds of operators, and both sizes.
func newWorld(t *testing.T, seed uint64) *world {
	w := &world{t: t, seed: seed, rand: rand.New(rand.NewPCG(seed, 0)), clients: newClients()}
	w.restless = seed&1 != 0
	w.attentive = seed&2 != 0
	w.hosts = make([]*host, []int{3, 1, 1}[seed%3])
	w.note("%d hosts; the operator is attentive: %t, restless: %t", len(w.hosts), w.attentive, w.restless)

	w.form(pick(w, 0, 8*time.Hour, 300*day))
	return w
}

// step lets up to 20 days pass, which is less than any notice gives, and perhaps an event happen.
func (w *world) step() {
	time.Sleep(w.between(10*day, 20*day))
	if w.casExpired() {
		w.outage("the CAs have expired")
		w.repair()
	}
	w.settle()
	w.returnHosts()
	w.runClients()

	events := []func(){w.jumpClock, w.bootWithWrongClock, w.restartHost, w.switchOffHost, w.revoke, w.backUpOrRestore}
	if w.restless {
		events = append(events, w.rotateUnasked)
	}
	if w.rand.IntN(4) == 0 {
		pick(w, events...)()
		w.settle()
		w.checkEverything()
	}
	w.readStatus()
}

// outage fails the test unless the operator has ignored a warning.
func (w *world) outage(cause string) {
	w.note("outage: %s", cause)
	if !w.warned {
		w.fail("the outage was not announced")
	}
	if w.attentive {
		w.fail("the operator has followed all advice")
	}
}

func (w *world) wrongClock() time.Duration {
	return pick(w, -2*year, -8*time.Hour, 8*time.Hour, 100*day, year, 20*year)
}

func (w *world) jumpClock() {
	h := w.anyHost()
	h.skew = w.wrongClock()
	w.note("the clock of member %d jumps by %v", h.id, h.skew)
	w.awaitNTP(h)
}

// bootWithWrongClock starts a member that may have work waiting for it.
func (w *world) bootWithWrongClock() {
	h := w.anyHost()
	if pick(w, true, false) {
		w.issueOnHost(h, pick(w, w.clients...))
	}

	h.skew = w.wrongClock()
	w.note("member %d boots with its clock off by %v", h.id, h.skew)
	if err := w.start(h); err == nil {
		w.awaitNTP(h)
		return
	}

	h.skew = 0
	w.must("start with a corrected clock", w.start(h))
}

// awaitNTP corrects a clock within the hour. Until then the member may fail, but must do no lasting damage.
func (w *world) awaitNTP(h *host) {
	for range 3 {
		_ = h.member.MaintainOnce(w.t.Context(), w.log.Leader())
		time.Sleep(w.between(time.Minute, 19*time.Minute))
	}
	h.skew = 0
}

func (w *world) restartHost() {
	h := w.anyHost()
	w.note("member %d restarts", h.id)
	w.must("restart", w.start(h))
}

// switchOffHost stops a member for months, if the quorum allows it.
func (w *world) switchOffHost() {
	if len(w.running()) < 3 {
		return
	}

	h := w.anyHost()
	h.returns = time.Now().Add(w.between(30*day, 400*day))
	h.peerExpiry = w.calendar().PeerExpiry
	h.member = nil
	w.note("member %d is off until %s", h.id, h.returns.Format(time.DateOnly))
}

// revoke revokes a client's certificate, or all of its user, and issues a new one.
func (w *world) revoke() {
	c := pick(w, w.clients...)
	req := pick(w, &pb.RevokeRequest{User: c.user}, &pb.RevokeRequest{Certificate: c.Leaf.Raw})
	w.note("revoke %s (all certificates: %t)", c.user, req.GetUser() != "")
	_, err := w.issuer().Revoke(w.t.Context(), req)
	w.must("revoke", err)

	w.end("revoked", func(old *credential) bool { return old == c.credential || old.Leaf.Subject.CommonName == req.GetUser() })
	w.issue(c)
}

// rotateUnasked begins a rotation, and stops after any of its steps.
func (w *world) rotateUnasked() {
	steps := []string{pick(w, "cert ca rotate", "cert ca rotate --ca-dir DIR"), "cert renew --force FILE", "cert ca retire"}
	for _, command := range steps[:pick(w, 1, 2, 3)] {
		w.run(w.anyHost(), command)
	}
}

func (w *world) takeBackup() *backup {
	b := &backup{ledger: w.log.Backup(), secret: w.secret, peerExpiry: w.calendar().PeerExpiry}
	for _, c := range w.credentials {
		b.credentials = append(b.credentials, *c)
	}
	return b
}

// backUpOrRestore takes a backup, or restores the last one with its CAs.
func (w *world) backUpOrRestore() {
	b := w.backup
	if b == nil || time.Until(b.peerExpiry) < day || pick(w, true, false) {
		w.note("backup")
		w.backup = w.takeBackup()
		return
	}

	if pick(w, true, false) {
		w.note("restore with the later revocations")
		w.restore(w.takeBackup()) // --revocations-from takes over the whole ledger
		return
	}

	// Credentials are again what they were at the backup. Nothing is promised about later ones.
	w.note("restore without the later revocations")
	w.credentials = nil
	for _, c := range b.credentials {
		w.credentials = append(w.credentials, &c)
	}
	w.restore(b)
	if w.casExpired() {
		w.repair()
	}
	w.issueAll()
}

func pick[T any](w *world, choices ...T) T { return choices[w.rand.IntN(len(choices))] }

func (w *world) between(least, most time.Duration) time.Duration {
	return least + time.Duration(w.rand.Int64N(int64(most-least)))
}

func (w *world) note(format string, args ...any) {
	w.history = append(w.history, time.Now().UTC().Format(time.DateTime)+" "+fmt.Sprintf(format, args...))
}

func (w *world) fail(format string, args ...any) {
	w.t.Helper()
	w.note("FAILED: "+format, args...)
	w.t.Fatalf("repeat with: go test ./pki -run TestYears -first %d -schedules 1\n%s", w.seed, strings.Join(w.history, "\n"))
}

func (w *world) must(what string, err error) {
	w.t.Helper()
	if err != nil {
		w.fail("%s: %v", what, err)
	}
}
