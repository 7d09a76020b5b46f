package pki_test

import (
	"crypto/tls"
	"errors"
	"net"
	"path/filepath"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/calendar"
	"github.com/conclave-kv/conclave/pki/vault"
)

// A host has a clock, a data directory and a host key.
type host struct {
	id      uint64
	dataDir string
	skew    time.Duration
	member  *pki.Renewer // nil while the host is off

	returns    time.Time // when it is switched on again
	peerExpiry time.Time // of the newest peer CA that it knew when it was switched off
}

func (h *host) now() time.Time { return time.Now().Add(h.skew) }

func (w *world) newHost() *host {
	w.lastID++
	return &host{id: w.lastID, dataDir: filepath.Join(w.t.TempDir(), "data")}
}

func (w *world) running() []*host {
	return slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return h.member == nil })
}

func (w *world) anyHost() *host { return pick(w, w.running()...) }

func (w *world) issuer() *pki.Issuer { return w.running()[0].member.Issuer() }

func (w *world) calendar() calendar.Calendar {
	c, _ := w.running()[0].member.Calendar()
	return c
}

func (w *world) casExpired() bool {
	c := w.calendar()
	unexpired := func(ca calendar.CA) bool { return time.Now().Before(ca.NotAfter) }
	return time.Now().After(c.PeerExpiry) || !slices.ContainsFunc(c.Clients, unexpired)
}

func (w *world) isMember(id uint64) bool {
	return slices.ContainsFunc(w.hosts, func(h *host) bool { return h.id == id })
}

// start starts or restarts the member of a host.
func (w *world) start(h *host) error {
	h.member = nil
	member, err := pki.NewRenewer(pki.RenewerOptions{
		Secret: w.secret, DataDir: h.dataDir, HostKeyFile: h.dataDir + ".key", Member: h.id,
		PeerHosts: []string{"127.0.0.1"}, Known: w.isMember, Now: h.now, Log: zerolog.Nop(),
	})
	if err == nil {
		h.member = member
	}
	return err
}

// form starts a cluster with a new secret and new CAs, on hosts whose clocks are corrected afterwards.
func (w *world) form(ahead time.Duration) {
	w.note("the cluster forms with clocks %v ahead", ahead)
	var err error
	w.secret, err = vault.NewSecret(time.Now().Add(ahead))
	w.must("generate a secret", err)
	w.log = pki.RestoreLog(w.t, nil)

	for i := range w.hosts {
		w.hosts[i] = w.newHost()
		w.hosts[i].skew = ahead
		w.must("first start", w.start(w.hosts[i]))
	}
	w.settle()

	for _, h := range w.hosts {
		h.skew = 0
	}
	w.settle()
	w.issueAll()
	w.checkEverything()
}

// restore starts new members with the CAs of a backup.
func (w *world) restore(b *backup) {
	w.log = pki.RestoreLog(w.t, b.ledger)
	w.secret = b.secret
	for i := range w.hosts {
		h := w.newHost()
		w.hosts[i] = h
		w.must("restore", pki.Seed(h.dataDir, h.id, w.log.View()))
		w.must("start after a restore", w.start(h))
	}
	w.settle()
}

// settle runs the members until they have nothing left to do.
func (w *world) settle() {
	for range 10 {
		before := w.log.View()
		for _, h := range w.running() {
			w.must("maintain a member's certificates", h.member.MaintainOnce(w.t.Context(), w.log.Leader()))
		}
		if w.log.View() == before {
			return
		}
	}
	w.fail("the members change the ledger without end")
}

// returnHosts switches hosts on again. They must reach a peer with what they knew, before they see the ledger.
func (w *world) returnHosts() {
	for _, h := range w.hosts {
		if h.member != nil || time.Now().Before(h.returns) {
			continue
		}

		w.note("member %d returns", h.id)
		peer := w.anyHost()
		err := w.start(h)
		if err == nil {
			err = connectPeers(h, peer)
		}

		switch {
		case time.Now().Before(h.peerExpiry): // even if that CA was retired meanwhile
			w.must("rejoin", err)
		case err == nil:
			w.fail("it was accepted with an expired CA")
		default:
			w.readmit(h, peer) // the advice into which package host turns the error
		}
		w.settle()
	}
}

// readmit lets a host join with an empty data directory and the cluster secret.
func (w *world) readmit(h, peer *host) {
	w.note("member %d is readmitted", h.id)
	*h = *w.newHost()
	if time.Now().After(w.calendar().SecretExpiry) {
		w.followNotices(peer)
	}
	w.must("start with the secret", w.start(h))
	w.must("join with the secret", connectPeers(h, peer))
}

// checkPeers checks that the members can replicate.
func (w *world) checkPeers() {
	hosts := w.running()
	for _, h := range hosts[1:] {
		w.must("connect two members", connectPeers(hosts[0], h))
	}
}

func connectPeers(a, b *host) error { return errors.Join(dialPeer(a, b), dialPeer(b, a)) }

func dialPeer(from, to *host) error {
	state, err := handshake(from.member.PeerClient(to.id), to.member.PeerServer())
	if err != nil {
		return err
	}
	return to.member.Refusal(state)
}

// handshake connects in memory, and returns the server's state.
func handshake(client, server *tls.Config) (tls.ConnectionState, error) {
	near, far := net.Pipe()
	near.SetDeadline(time.Now().Add(time.Millisecond))     // a pipe has no buffer for an alert while both sides write
	client.CurvePreferences = []tls.CurveID{tls.CurveP256} // the fastest

	clientErr := make(chan error, 1)
	go func() {
		defer near.Close()
		clientErr <- tls.Client(near, client).Handshake()
	}()

	conn := tls.Server(far, server)
	err := conn.Handshake()
	far.Close()
	return conn.ConnectionState(), errors.Join(err, <-clientErr)
}
