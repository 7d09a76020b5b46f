package pki

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/pki/pkitest"
	"github.com/conclave-kv/conclave/pki/vault"
)

// hostOptions returns the options of a member that has a host key.
func (w *testEnv) hostOptions(id uint64, dir string) RenewerOptions {
	o := w.options(id, dir)
	o.HostKeyFile = filepath.Join(dir, "..", "host-"+filepath.Base(dir)+".key")
	return o
}

func (w *testEnv) run(o RenewerOptions) *Renewer {
	w.t.Helper()
	r, err := NewRenewer(o)
	must(w.t, err)
	return r
}

// startHosts starts members 1 to n on hosts with keys, and settles them.
func (w *testEnv) startHosts(n uint64) (members []*Renewer) {
	w.t.Helper()
	for id := uint64(1); id <= n; id++ {
		r := w.run(w.hostOptions(id, filepath.Join(w.t.TempDir(), "d")))
		w.join(r)
		members = append(members, r)
	}
	w.settle(members...)
	return members
}

// settle brings members up to date with the ledger.
func (w *testEnv) settle(members ...*Renewer) {
	w.t.Helper()
	for range 4 {
		for _, r := range members {
			if _, err := r.maintainOnce(context.Background(), w.member(r.o.Member), w.member(r.o.Member).Ledger()); err != nil {
				w.t.Fatal(err)
			}
		}
	}
}

// wantPeersConnect checks that two members accept each other's connections, in both directions.
func wantPeersConnect(t *testing.T, a, b *Renewer) {
	t.Helper()
	for _, direction := range [][2]*Renewer{{a, b}, {b, a}} {
		from, to := direction[0], direction[1]
		h := pkitest.Shake(t, from.PeerClient(to.o.Member), to.PeerServer())
		if err := errors.Join(h.ClientErr, h.ServerErr); err != nil {
			t.Fatalf("member %x dials member %x: %v", from.o.Member, to.o.Member, err)
		}
		if err := to.Refusal(h.Server); err != nil {
			t.Fatalf("member %x refuses member %x: %v", to.o.Member, from.o.Member, err)
		}
	}
}

// issueUserCert issues a client certificate, and returns it with the CAs to trust.
func issueUserCert(t *testing.T, r *Renewer, name string) (tls.Certificate, *x509.CertPool) {
	t.Helper()
	key := pkitest.NewKey(t)
	resp, err := r.Issuer().Issue(context.Background(), ledger.Caller{}, &pb.IssueRequest{Profile: "client", Cn: name, Csr: pkitest.NewRequest(t, key)})
	must(t, err)
	cert, err := certificate.FirstCertificate(resp.GetCertificatePem())
	must(t, err)
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(resp.GetCaPem())
	return tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}, pool
}

// dialClientPort connects to a member's client port as a user who verifies the server.
func dialClientPort(t *testing.T, r *Renewer, cert tls.Certificate, rootCAs *x509.CertPool) error {
	t.Helper()
	h := pkitest.Shake(t, &tls.Config{ServerName: "localhost", RootCAs: rootCAs, Certificates: []tls.Certificate{cert}, Time: r.o.Now}, r.ClientServer())
	return errors.Join(h.ClientErr, h.ServerErr)
}

func TestRotateCA_nobodyIsCutOff(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	m := w.startHosts(3)
	alice, aliceRoots := issueUserCert(t, m[0], "alice")
	if _, err := m[0].Issuer().RotateCA(context.Background(), nil); err != nil {
		t.Fatal(err)
	}

	w.settle(m[0]) // the others have not heard of it
	if m[0].ring.Load().signerOf(m[0].ring.Load().peer.leaf()).generation != 2 {
		t.Fatal("the first member has no certificate of the new CA")
	}
	wantPeersConnect(t, m[0], m[1])

	w.settle(m...)
	wantPeersConnect(t, m[1], m[2])
	ring := m[1].ring.Load()
	pkitest.Strict(t, "sslserver", ring.roots.peer, ring.peer.leaf())
	pkitest.Strict(t, "sslclient", ring.roots.peer, ring.peer.leaf())

	bob, bobRoots := issueUserCert(t, m[1], "bob")
	for _, r := range m {
		must(t, errors.Join(dialClientPort(t, r, alice, aliceRoots), dialClientPort(t, r, bob, bobRoots)))
	}

	resp, err := m[2].Issuer().RetireCA(context.Background(), &pb.RetireCARequest{})
	if err != nil || len(resp.GetCertificates()) != 1 || resp.GetCertificates()[0].GetSubject() != "alice" || resp.GetTrust().GetCas()[0].GetRetired() != 0 {
		t.Fatalf("not confirmed: %v, %v", resp, err)
	}

	if _, err := m[2].Issuer().RetireCA(context.Background(), &pb.RetireCARequest{Confirmed: true}); err != nil {
		t.Fatal(err)
	}
	w.settle(m...)
	pkitest.WantError(t, m[1].ClientRevoked([]*x509.Certificate{alice.Leaf}), certificate.ErrRevoked, "retired CA")
	wantPeersConnect(t, m[0], m[2])
	if dialClientPort(t, m[0], alice, bobRoots) == nil {
		t.Fatal("the client port accepts a certificate of a retired CA")
	}
	must(t, dialClientPort(t, m[0], bob, bobRoots))

	_, err = m[0].Issuer().RetireCA(context.Background(), &pb.RetireCARequest{Confirmed: true})
	pkitest.WantError(t, err, certificate.ErrRequest, "rotate")
}

func TestRotateCA_offlineMemberRejoins(t *testing.T) {
	t.Parallel()
	for name, downtime := range map[string]time.Duration{"a day": 24 * time.Hour, "longer than its certificate": 2 * certificate.MemberLifetime} {
		t.Run(name, func(t *testing.T) {
			w := newTestEnv(t)
			m := w.startHosts(3)

			for range 2 {
				if _, err := m[0].Issuer().RotateCA(context.Background(), nil); err != nil {
					t.Fatal(err)
				}
				w.settle(m[:2]...)
			}
			if _, err := m[0].Issuer().RetireCA(context.Background(), &pb.RetireCARequest{Confirmed: true}); err != nil {
				t.Fatal(err)
			}

			w.clock.advance(downtime)
			w.settle(m[:2]...)

			o := m[2].o
			o.Secret = nil // its host key is enough
			restarted := w.run(o)
			wantPeersConnect(t, restarted, m[0])

			oldCert := restarted.ring.Load().peer.leaf()
			w.join(restarted)
			wantPeersConnect(t, restarted, m[1])
			pkitest.WantError(t, m[0].PeerRevoked([]*x509.Certificate{oldCert}), certificate.ErrRevoked, "retired CA")
		})
	}
}

// The clock of the member that makes the new CAs is a year ahead.
func TestRotateCA_clockAhead(t *testing.T) {
	w := newTestEnv(t)
	m := w.startHosts(2)
	o := w.hostOptions(3, filepath.Join(t.TempDir(), "d"))
	o.Now = func() time.Time { return w.clock.now().Add(365 * 24 * time.Hour) }
	var c Cluster = w.member(3)
	ahead := &Renewer{o: o, trustDomain: w.secret.TrustDomain(), swapped: make(chan struct{}), certified: make(chan struct{})}
	ahead.ring.Store(&keyring{})
	ahead.cluster.Store(&c)

	if _, err := ahead.Issuer().RotateCA(context.Background(), nil); err != nil {
		t.Fatal(err)
	}

	w.settle(m...)
	wantPeersConnect(t, m[0], m[1])
	alice, rootCAs := issueUserCert(t, m[0], "alice")
	must(t, dialClientPort(t, m[1], alice, rootCAs))
}

// A member whose disk is full during a rotation keeps its certificates, and catches up later.
func TestRotateCA_fullDisk(t *testing.T) {
	w := newTestEnv(t)
	m := w.startHosts(2)
	path := mirrorPath(m[1].o.DataDir, mirrorFile)
	must(t, errors.Join(os.Rename(path, path+".kept"), os.MkdirAll(filepath.Join(path, "in the way"), 0o700)))

	if _, err := m[0].Issuer().RotateCA(context.Background(), nil); err != nil {
		t.Fatal(err)
	}
	w.settle(m[0])

	seat := w.member(2)
	if _, err := m[1].maintainOnce(context.Background(), seat, seat.Ledger()); err == nil {
		t.Fatal("the new CAs were adopted without being stored")
	}
	wantPeersConnect(t, m[0], m[1])

	must(t, os.RemoveAll(path))
	w.settle(m...)
	wantPeersConnect(t, m[0], m[1])
	if m[1].ring.Load().roots.generation != 2 {
		t.Fatal("the member has not adopted the new CAs")
	}
}

func TestRotateSecret_oldFileIsRejected(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	m := w.startHosts(2)
	resp, err := m[1].Issuer().RotateSecret(context.Background(), nil)
	if err != nil || len(resp.GetMembers()) != 0 {
		t.Fatalf("%v, %v", resp.GetMembers(), err)
	}
	w.settle(m...)

	connectNewMember := func(s *vault.Secret) pkitest.Handshake {
		o := w.options(3, t.TempDir())
		o.Secret = s
		r := w.run(o)
		h := pkitest.Shake(t, m[0].PeerClient(3), r.PeerServer())
		if s == w.secret {
			pkitest.WantError(t, h.ClientErr, certificate.ErrForeign, "current file")
		}
		return pkitest.Shake(t, r.PeerClient(1), m[0].PeerServer())
	}

	pkitest.WantError(t, connectNewMember(w.secret).ClientErr, certificate.ErrForeign, "use the current file")
	newSecret, err := vault.ParseSecret(resp.GetSecret())
	must(t, err)
	h := connectNewMember(newSecret)
	must(t, errors.Join(h.ClientErr, h.ServerErr, m[0].Refusal(h.Server)))

	// The new secret still works after a CA rotation.
	if _, err := m[0].Issuer().RotateCA(context.Background(), nil); err != nil {
		t.Fatal(err)
	}
	w.settle(m...)
	if h := connectNewMember(newSecret); h.ClientErr != nil || h.ServerErr != nil {
		t.Fatal(h.ClientErr, h.ServerErr)
	}

	// A member keeps running with the old secret in its flags, but that secret no longer decrypts its CAs.
	w.join(w.run(m[0].o))
	_, err = ClientAuthority(m[0].o.DataDir, vault.Keychain{Secret: w.secret})
	pkitest.WantError(t, err, vault.ErrLocked)
	if _, err = ClientAuthority(m[0].o.DataDir, vault.Keychain{Secret: newSecret}); err != nil {
		t.Fatal(err)
	}
}

func TestForgetSecret_needsHostKeys(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	m := w.startHosts(2)
	w.join(w.run(w.options(3, t.TempDir())))
	_, err := m[0].Issuer().ForgetSecret(context.Background(), nil)
	pkitest.WantError(t, err, certificate.ErrRequest, "member 3", "--host-key-file")

	w.mu.Lock()
	delete(w.members, 3)
	w.mu.Unlock()
	if _, err := m[0].Issuer().ForgetSecret(context.Background(), nil); err != nil {
		t.Fatal(err)
	}
	w.settle(m...)

	_, err = ClientAuthority(m[0].o.DataDir, vault.Keychain{Secret: w.secret})
	pkitest.WantError(t, err, vault.ErrLocked)
	if resp, err := m[1].Issuer().RotateSecret(context.Background(), nil); err != nil || len(resp.GetSecret()) == 0 {
		t.Fatalf("no new secret after the old one was forgotten: %v", err)
	}
}

func TestRecoveryKey_whenAllHostsAreLost(t *testing.T) {
	w := newTestEnv(t)
	m := w.startHosts(1)
	path := filepath.Join(t.TempDir(), "recovery.key")
	key, err := vault.NewRecoveryKey(path, pkitest.Start)
	must(t, err)

	if _, err := m[0].Issuer().SetRecoveryKey(context.Background(), &pb.SetRecoveryKeyRequest{Recipient: key.Recipient()}); err != nil {
		t.Fatal(err)
	}
	if _, err := m[0].Issuer().ForgetSecret(context.Background(), nil); err != nil {
		t.Fatal(err)
	}
	w.settle(m...)

	o := m[0].o
	must(t, os.Remove(o.HostKeyFile))
	w.clock.advance(2 * certificate.MemberLifetime)
	if _, err := NewRenewer(o); err == nil {
		t.Fatal("a member without any key renewed its certificate")
	}

	if o.Recovery, err = vault.LoadRecoveryKey(path); err != nil {
		t.Fatal(err)
	}
	r := w.run(o)
	w.join(r)
	w.settle(r)

	o.Recovery = nil // the new host key has taken its place
	if w.run(o).ring.Load().cas == nil {
		t.Fatal("the new host key does not open the keys of the CAs")
	}
}

func TestVault_notInClear(t *testing.T) {
	w := newTestEnv(t)
	m := w.startHosts(1)
	ring := m[0].ring.Load()
	for name, secret := range map[string][]byte{"key of the peer CA": ring.keys.GetGenerations()[0].GetPeerKey(), "cluster secret": ring.keys.GetSecret()} {
		file, err := os.ReadFile(mirrorPath(m[0].o.DataDir, mirrorFile))
		if err != nil || len(secret) == 0 || bytes.Contains(file, secret) {
			t.Errorf("%s: %d bytes, in clear on disk or missing (%v)", name, len(secret), err)
		}
	}
}
