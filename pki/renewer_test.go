package pki

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/durable"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/pki/pkitest"
	"github.com/conclave-kv/conclave/pki/vault"
)

func TestRenewer_writesNothingBeforeFormation(t *testing.T) {
	w := newTestEnv(t)
	dir := filepath.Join(t.TempDir(), "data")
	r := w.start(1, dir)
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("data directory was made: %v", err)
	}
	// A follower waits for the leader.
	w.log.leader = 2
	if _, err := r.maintainOnce(context.Background(), w.member(1), w.member(1).Ledger()); err != nil {
		t.Fatal(err)
	}
	if _, ok := w.member(1).Ledger().Generation(); ok || w.log.proposals != 0 {
		t.Fatal("a follower created the CAs")
	}
}

func TestRenewer_formation(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	members, dirs := w.formCluster(3)
	g, ok := w.member(1).Ledger().Generation()
	if !ok || g.GetTrustDomain() != w.secret.TrustDomain() {
		t.Fatalf("generation %v", g)
	}

	roots, err := parseGeneration(g)
	must(t, err)
	for i, r := range members {
		ring := r.ring.Load()
		pkitest.Strict(t, "sslserver", roots.peer, ring.peer.leaf())
		pkitest.Strict(t, "sslclient", roots.peer, ring.peer.leaf())
		pkitest.Strict(t, "sslserver", roots.clientCA, ring.server.leaf())
		if m, ok := w.member(1).Ledger().Certified(r.o.Member); !ok || !bytes.Equal(m.GetSerial(), ring.peer.leaf().SerialNumber.Bytes()) {
			t.Fatalf("member %d in the ledger: %v", i+1, m)
		}

		for _, host := range []string{"n.example.com", "localhost", "127.0.0.1", "::1"} {
			if err := ring.server.leaf().VerifyHostname(host); err != nil {
				t.Error(err)
			}
		}

		peer, server := r.Expiry()
		if want := pkitest.Start.Add(certificate.MemberLifetime); !peer.Equal(want) || !server.Equal(want) {
			t.Errorf("the certificates expire at %v and %v, want %v", peer, server, want)
		}
		checkFileModes(t, dirs[i])
	}

	if n := len(w.member(1).Ledger().Issued()); n != 6 {
		t.Fatalf("%d certificates in the inventory, want 6", n)
	}
}

// checkFileModes checks that a mirror is private.
func checkFileModes(t *testing.T, dir string) {
	t.Helper()
	err := filepath.WalkDir(filepath.Join(dir, mirrorDir), func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		want := fs.FileMode(0o600)
		if d.IsDir() {
			want = 0o700
		}
		if err == nil && info.Mode().Perm() != want {
			t.Errorf("%s has mode %04o, want %04o", path, info.Mode().Perm(), want)
		}
		return err
	})
	must(t, err)
}

func TestRenewer_firstGenerationWins(t *testing.T) {
	w := newTestEnv(t)
	// Two members each consider themselves the leader, and neither has seen a generation.
	one := w.start(1, t.TempDir())
	two := w.start(2, t.TempDir())
	for _, r := range []*Renewer{one, two} {
		s := w.member(r.o.Member)
		s.fakeLog.leader = r.o.Member
		must(t, r.form(context.Background(), s))
	}
	w.join(one)
	w.join(two)
	if !one.ring.Load().roots.peer.Equal(two.ring.Load().roots.peer) {
		t.Fatal("two members use different CAs")
	}
}

// secretsOf returns parts of the CA keys and of the cluster secret, as raw bytes, in hex and in base64.
func (w *testEnv) secretsOf(r *Renewer) (secrets [][]byte) {
	w.t.Helper()
	add := func(key []byte) {
		part := key[12:30] // in PEM, these bytes are whole base64 groups within one line
		secrets = append(secrets, part, hex.AppendEncode(nil, part), base64.StdEncoding.AppendEncode(nil, part))
	}

	cas := r.ring.Load().cas
	for _, a := range []*certificate.Authority{cas.peer, cas.client, w.secret.Admission()} {
		der, err := a.KeyDER()
		must(w.t, err)
		add(der[36:68]) // the scalar of a P-256 key
	}

	text, err := w.secret.Encode()
	must(w.t, err)
	seal, _ := pem.Decode(text)
	add(seal.Bytes)
	return secrets
}

func TestRenewer_mirrorHoldsNoKeyInClear(t *testing.T) {
	w := newTestEnv(t)
	members, dirs := w.formCluster(1)
	secrets := w.secretsOf(members[0])

	files := 0
	err := filepath.WalkDir(dirs[0], func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		files++
		b, err := os.ReadFile(path)
		for _, s := range secrets {
			if bytes.Contains(b, s) {
				t.Errorf("%s holds a secret in clear", path)
			}
		}
		return err
	})
	if err != nil || files != 12 { // each has a copy
		t.Fatalf("%d files, %v", files, err)
	}

	g, _ := w.member(1).Ledger().Generation()
	b, err := proto.Marshal(g)
	must(t, err)
	for _, s := range secrets {
		if bytes.Contains(b, s) {
			t.Error("the ledger holds a secret in clear")
		}
	}
}

func TestRenewer_restartKeepsCertificates(t *testing.T) {
	w := newTestEnv(t)
	members, dirs := w.formCluster(1)
	before := members[0].ring.Load()
	w.clock.advance(time.Hour)
	proposals := w.log.proposals

	for _, secret := range []*vault.Secret{w.secret, nil} {
		o := w.options(1, dirs[0])
		o.Secret = secret
		r, err := NewRenewer(o)
		must(t, err)
		after := r.ring.Load()
		if !after.peer.leaf().Equal(before.peer.leaf()) || !after.server.leaf().Equal(before.server.leaf()) || after.admission {
			t.Fatal("a restart replaced the certificates")
		}
		w.join(r)
	}

	if w.log.proposals != proposals {
		t.Fatal("a restart proposed what is in the ledger")
	}
}

func TestRenewer_restartAfterExpiry(t *testing.T) {
	w := newTestEnv(t)
	members, dirs := w.formCluster(2)
	before := members[0].ring.Load()

	w.clock.advance(400 * 24 * time.Hour)
	one := w.start(1, dirs[0])
	two := w.start(2, dirs[1])
	if one.ring.Load().peer.leaf().Equal(before.peer.leaf()) || !one.ring.Load().peer.usable(w.clock.now()) {
		t.Fatal("an expired certificate was not replaced at the start")
	}

	// The members can connect before the new certificates are committed.
	h := pkitest.Shake(t, one.PeerClient(2), two.PeerServer())
	if h.ClientErr != nil || h.ServerErr != nil {
		t.Fatalf("after an outage past every expiry: %v, %v", h.ClientErr, h.ServerErr)
	}

	w.join(one)
	if m, _ := w.member(1).Ledger().Certified(1); !bytes.Equal(m.GetSerial(), one.ring.Load().peer.leaf().SerialNumber.Bytes()) {
		t.Fatal("the new certificate is not in the ledger")
	}

	o := w.options(2, dirs[1])
	o.Secret, o.Now = nil, func() time.Time { return w.clock.now().Add(400 * 24 * time.Hour) }
	_, err := NewRenewer(o)
	pkitest.WantError(t, err, vault.ErrSecretFile, "--cluster-secret-file", "must be renewed before")
}

// Certificates that were issued while the clock was ahead are replaced once it is corrected:
// immediately on a running member, and otherwise at the next start.
func TestRenewer_clockAhead(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	_, dirs := w.formCluster(2)

	w.clock.advance(365 * 24 * time.Hour)
	one := w.start(1, dirs[0])
	two := w.start(2, dirs[1])
	w.clock.advance(-365 * 24 * time.Hour)
	if one.ring.Load().peer.usable(w.clock.now()) || two.ring.Load().peer.usable(w.clock.now()) {
		t.Fatal("no certificates were issued while the clock was ahead")
	}

	w.join(one)
	two = w.start(2, dirs[1])
	for name, r := range map[string]*Renewer{"running": one, "started again": two} {
		if ring := r.ring.Load(); !ring.peer.usable(w.clock.now()) || !ring.server.usable(w.clock.now()) {
			t.Errorf("the member %s has certificates from %v on, at %v", name, ring.peer.leaf().NotBefore, w.clock.now())
		}
	}

	if h := pkitest.Shake(t, one.PeerClient(2), two.PeerServer()); h.ClientErr != nil || h.ServerErr != nil {
		t.Errorf("after the clock was set right: %v, %v", h.ClientErr, h.ServerErr)
	}
}

func TestRenewer_refusedStarts(t *testing.T) {
	w := newTestEnv(t)
	_, dirs := w.formCluster(1)
	otherSecret := pkitest.NewSecret(t)
	start := func(change func(*RenewerOptions)) error {
		o := w.options(1, dirs[0])
		change(&o)
		_, err := NewRenewer(o)
		return err
	}

	pkitest.WantError(t, start(func(o *RenewerOptions) { o.Secret = otherSecret }), vault.ErrSecretFile, otherSecret.TrustDomain(), w.secret.TrustDomain(), "--data-dir "+dirs[0])
	pkitest.WantError(t, start(func(o *RenewerOptions) { o.Member = 2 }), nil, "belongs to member 1", "member 2")
	pkitest.WantError(t, start(func(o *RenewerOptions) { o.Secret, o.DataDir = nil, t.TempDir() }), vault.ErrSecretFile, "conclave cluster-secret new")
	pkitest.WantError(t, start(func(o *RenewerOptions) { o.PeerHosts = nil }), nil, "--initial-advertise-peer-urls")
	pkitest.WantError(t, start(func(o *RenewerOptions) { o.PeerHosts = []string{"a b"} }), nil, "--initial-advertise-peer-urls")
	pkitest.WantError(t, start(func(o *RenewerOptions) { o.ServerHosts = []string{"http://x"} }), nil, "--advertise-client-urls")
	pkitest.WantError(t, start(func(o *RenewerOptions) { o.Known = nil }), nil)

	path := mirrorPath(dirs[0], mirrorFile)
	good, err := os.ReadFile(path)
	must(t, err)
	newerFormat, err := proto.Marshal(&pb.Mirror{Format: 3})
	must(t, err)
	for content, word := range map[string]string{"\xff": "damaged", string(newerFormat): "format 3", string(good[:len(good)/2]): "damaged"} {
		must(t, durable.WriteChecked(path, []byte(content), 0o600))
		pkitest.WantError(t, start(func(*RenewerOptions) {}), nil, "--data-dir", path, word)
	}
}

func TestRenewer_clockBeforeTheSecret(t *testing.T) {
	w := newTestEnv(t)
	const year = 366 * 24 * time.Hour
	w.clock.advance(-year)
	w.start(1, t.TempDir())

	w.clock.advance(-year)
	_, err := NewRenewer(w.options(1, t.TempDir()))
	pkitest.WantError(t, err, certificate.ErrClock, "--cluster-secret-file", "clock", "is valid from")
}

func TestRenewer_damagedOwnCertificate(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	_, dirs := w.formCluster(2)
	foreign, err := os.ReadFile(mirrorPath(dirs[1], mirrorPeer))
	must(t, err)
	for name, content := range map[string]string{"garbage": "garbage", "another member's": string(foreign), "empty": ""} {
		must(t, durable.WriteChecked(mirrorPath(dirs[0], mirrorPeer), []byte(content), 0o600))
		r := w.start(1, dirs[0])
		if n, err := certificate.NameOf(r.ring.Load().peer.leaf()); err != nil || n.Member != 1 {
			t.Errorf("%s: continues as %v, %v", name, n, err)
		}
		w.join(r)
	}
}

func TestRenewer_otherHostsReissue(t *testing.T) {
	w := newTestEnv(t)
	members, dirs := w.formCluster(1)
	o := w.options(1, dirs[0])
	o.ServerHosts = append(o.ServerHosts, "new.example.com")
	r, err := NewRenewer(o)
	must(t, err)
	must(t, r.ring.Load().server.leaf().VerifyHostname("new.example.com"))
	// Without the secret, the current certificate stays in use.
	o = w.options(1, dirs[0])
	o.Secret = nil
	o.ServerHosts = []string{"third.example.com"}
	if _, err := NewRenewer(o); err != nil {
		t.Fatal(err)
	}
	_ = members
}

func TestRenewer_proposesMirrorAfterRestore(t *testing.T) {
	w := newTestEnv(t)
	members, dirs := w.formCluster(1)
	before := members[0].ring.Load().roots
	w.log = newFakeLog(t) // restored from a snapshot without a ledger
	r := w.start(1, dirs[0])
	w.join(r)
	if !r.ring.Load().roots.clientCA.Equal(before.clientCA) {
		t.Fatal("the clients' certificates are no longer valid")
	}
}

func TestRenewer_generationOfAnotherDomain(t *testing.T) {
	w := newTestEnv(t)
	r := w.start(1, t.TempDir())
	g, err := pkitest.NewSecret(t).NewGeneration(1, pkitest.Start)
	must(t, err)
	cmd, err := ledger.Create(g)
	must(t, err)
	must(t, w.member(1).Propose(context.Background(), cmd))

	_, err = r.maintainOnce(context.Background(), w.member(1), w.member(1).Ledger())
	pkitest.WantError(t, err, nil, g.GetTrustDomain(), w.secret.TrustDomain(), "--cluster-secret-file F")
}

func TestRenewer_admissionRenewsItself(t *testing.T) {
	w := newTestEnv(t)
	r := w.start(1, t.TempDir())
	first, err := r.peerCertificate()
	must(t, err)
	swapped := r.Swapped()

	w.clock.advance(certificate.AdmissionLifetime / 2)
	if c, _ := r.peerCertificate(); c != first {
		t.Fatal("replaced at half its life")
	}

	w.clock.advance(certificate.AdmissionLifetime / 4)
	c, err := r.peerCertificate()
	if err != nil || c == first || !r.ring.Load().peer.usable(w.clock.now().Add(certificate.AdmissionLifetime/2)) {
		t.Fatalf("not replaced at three quarters: %v", err)
	}

	select {
	case <-swapped:
	default:
		t.Fatal("Swapped did not signal the replacement")
	}
}

func TestRenewAt_spread(t *testing.T) {
	a := pkitest.NewCA(t, certificate.AuthorityOptions{})
	seen := map[time.Time]bool{}
	for range 20 {
		cert := pkitest.Issue(t, a, certificate.Request{Profile: certificate.ProfileServer, CN: "x", Hosts: []string{"x"}}).Leaf
		renewAt := certificate.RenewAt(cert)
		fraction := float64(renewAt.Sub(cert.NotBefore)) / float64(cert.NotAfter.Sub(cert.NotBefore))
		if fraction < 0.61 || fraction > 0.67 {
			t.Fatalf("renewal after %.2f of the life", fraction)
		}
		if !certificate.RenewAt(cert).Equal(renewAt) {
			t.Fatal("a restart would compute a different renewal time")
		}
		seen[renewAt] = true
	}
	if len(seen) < 15 {
		t.Fatalf("only %d different times of 20", len(seen))
	}
}

func TestRun_renewsAndStops(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestEnv(t)
		var err error
		if w.secret, err = vault.NewSecret(time.Now()); err != nil {
			t.Fatal(err)
		}

		o := w.options(1, t.TempDir())
		o.Now = nil                                     // use the fake time of synctest
		day := testkit.Cases(2*time.Hour, 24*time.Hour) // Run wakes up every minute, so weeks take seconds
		o.Lifetime = testkit.Cases(30*day, 0)
		r, err := NewRenewer(o)
		must(t, err)

		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan error, 1)
		r.notePoll.Min, r.notePoll.Max = time.Hour, time.Hour // the test spans weeks
		go func() { done <- r.Run(ctx, w.member(1)) }()
		<-r.Certified()

		var serials []string
		for range 4 {
			swapped := r.Swapped()
			serials = append(serials, r.ring.Load().peer.leaf().SerialNumber.Text(16))
			began := time.Now()
			<-swapped
			synctest.Wait()
			// Renewal is due after about two thirds of the 30-day lifetime.
			if d := time.Since(began); d < 17*day || d > 23*day {
				t.Fatalf("renewed after %v", d)
			}
			m, ok := w.member(1).Ledger().Certified(1)
			if !ok || !bytes.Equal(m.GetSerial(), r.ring.Load().peer.leaf().SerialNumber.Bytes()) {
				t.Fatal("a renewal is not in the ledger")
			}
		}

		if n := len(w.member(1).Ledger().Issued()); n > 6 {
			t.Fatalf("expired certificates stay in the inventory: %d", n)
		}
		for i, s := range serials[1:] {
			if s == serials[i] {
				t.Fatal("a renewal kept the serial")
			}
		}

		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			t.Fatalf("Run ended with %v", err)
		}
	})
}

func TestRun_retriesProposals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestEnv(t)
		var err error
		if w.secret, err = vault.NewSecret(time.Now()); err != nil {
			t.Fatal(err)
		}

		w.log.fail(errors.New("no leader"))
		o := w.options(1, t.TempDir())
		o.Now = nil
		var logged bytes.Buffer
		o.Log = zerolog.New(zerolog.SyncWriter(&logged))
		r, err := NewRenewer(o)
		must(t, err)

		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan error, 1)
		r.notePoll.Min, r.notePoll.Max = time.Hour, time.Hour // the test spans weeks
		go func() { done <- r.Run(ctx, w.member(1)) }()

		time.Sleep(10 * time.Minute)
		synctest.Wait()
		w.log.mu.Lock()
		n := w.log.proposals
		w.log.mu.Unlock()
		if n < 5 || n > 30 {
			t.Fatalf("%d proposals in ten minutes without a leader", n)
		}

		w.log.fail(nil)
		<-r.Certified()
		synctest.Wait() // until the rest of the update is logged
		cancel()
		<-done

		for _, want := range []string{"no leader", "retrying", "created the CAs"} {
			if !strings.Contains(logged.String(), want) {
				t.Errorf("the log lacks %q", want)
			}
		}
		for _, secret := range append(w.secretsOf(r), []byte("PRIVATE")) {
			if bytes.Contains(logged.Bytes(), secret) {
				t.Fatal("the log contains a key")
			}
		}
	})
}
