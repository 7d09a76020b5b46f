package pki

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

// mustHandshake runs a handshake that must succeed, and returns it.
func mustHandshake(t *testing.T, from, to *Renewer) pkitest.Handshake {
	t.Helper()
	h := pkitest.Shake(t, from.PeerClient(to.o.Member), to.PeerServer())
	if h.ClientErr != nil || h.ServerErr != nil {
		t.Fatalf("member %x to %x: dialler %v, acceptor %v", from.o.Member, to.o.Member, h.ClientErr, h.ServerErr)
	}
	if id, err := to.PeerID(h.Server); err != nil || id != from.o.Member {
		t.Fatalf("the acceptor identifies member %x as %x, %v", from.o.Member, id, err)
	}
	if id, err := from.PeerID(h.Client); err != nil || id != to.o.Member {
		t.Fatalf("the dialer identifies member %x as %x, %v", to.o.Member, id, err)
	}
	return h
}

func TestPeers_admissionAndLateMember(t *testing.T) {
	w := newTestEnv(t)
	one := w.start(1, t.TempDir())
	two := w.start(2, t.TempDir())
	late := w.start(3, t.TempDir())

	for _, pair := range [][2]*Renewer{{one, two}, {two, one}, {one, late}} {
		h := mustHandshake(t, pair[0], pair[1])
		must(t, pair[1].Refusal(h.Server))
		if expiry := h.Server.PeerCertificates[0].NotAfter; !expiry.Equal(pkitest.Start.Add(certificate.AdmissionLifetime)) {
			t.Fatalf("session ends %v", expiry)
		}
	}

	dial := one.PeerClient(2) // made before the certificates change
	w.join(one)
	w.join(two)

	// Certified members among themselves, and with one that has no ledger.
	for _, pair := range [][2]*Renewer{{one, two}, {two, one}, {one, late}, {late, one}, {late, two}} {
		h := mustHandshake(t, pair[0], pair[1])
		must(t, pair[1].Refusal(h.Server))
	}

	h := pkitest.Shake(t, dial, two.PeerServer())
	if h.ClientErr != nil || !h.Server.PeerCertificates[0].Equal(one.ring.Load().peer.leaf()) {
		t.Fatalf("an earlier configuration shows an earlier certificate: %v", h.ClientErr)
	}

	w.join(late)
	mustHandshake(t, late, one)
}

func TestPeers_wipedMemberIsToldWhy(t *testing.T) {
	w := newTestEnv(t)
	members, _ := w.formCluster(2)
	wiped := w.start(2, t.TempDir())
	h := pkitest.Shake(t, wiped.PeerClient(1), members[0].PeerServer())
	if h.ClientErr != nil || h.ServerErr != nil {
		t.Fatalf("the handshake must pass for the text to arrive: %v, %v", h.ClientErr, h.ServerErr)
	}
	pkitest.WantError(t, members[0].Refusal(h.Server), certificate.ErrCertified, "member 2 is already certified", "conclave member readmit")
	// In the other direction, the dialing member detects it.
	h = pkitest.Shake(t, members[0].PeerClient(2), wiped.PeerServer())
	pkitest.WantError(t, h.ClientErr, certificate.ErrCertified, "member 2 is already certified")
	// The member that was not wiped is not refused.
	h = mustHandshake(t, members[1], members[0])
	must(t, members[0].Refusal(h.Server))
}

func TestPeers_stillStarting(t *testing.T) {
	w := newTestEnv(t)
	_, dirs := w.formCluster(1)
	resumed := w.start(1, dirs[0]) // its ledger is not open yet
	fresh := w.start(2, t.TempDir())
	h := pkitest.Shake(t, fresh.PeerClient(1), resumed.PeerServer())
	if h.ClientErr != nil || h.ServerErr != nil {
		t.Fatalf("the handshake must pass for the text to arrive: %v, %v", h.ClientErr, h.ServerErr)
	}
	pkitest.WantError(t, resumed.Refusal(h.Server), certificate.ErrNotMember, "still starting")
	w.join(resumed)
	mustHandshake(t, fresh, resumed)
}

func TestPeers_unknownAndWrongMember(t *testing.T) {
	w := newTestEnv(t)
	one := w.start(1, t.TempDir())
	two := w.start(2, t.TempDir())
	stranger := w.start(9, t.TempDir())

	h := pkitest.Shake(t, stranger.PeerClient(1), one.PeerServer())
	pkitest.WantError(t, one.Refusal(h.Server), certificate.ErrNotMember, "member 9 is not a member", "member add")
	h = pkitest.Shake(t, one.PeerClient(9), stranger.PeerServer())
	pkitest.WantError(t, h.ClientErr, certificate.ErrNotMember, "member 9")
	h = pkitest.Shake(t, one.PeerClient(3), two.PeerServer())
	pkitest.WantError(t, h.ClientErr, certificate.ErrOtherMember, "dialed member 3, but member 2 responded")

	// A certified member that is unknown or was removed is not dialed. Other packages tell the two cases apart.
	w.join(one)
	w.join(two)
	w.mu.Lock()
	delete(w.members, 2)
	w.mu.Unlock()
	h = pkitest.Shake(t, two.PeerClient(1), one.PeerServer())
	if err := one.Refusal(h.Server); h.ServerErr != nil || err != nil {
		t.Errorf("a certified member: %v, %v", h.ServerErr, err)
	}
	h = pkitest.Shake(t, one.PeerClient(2), two.PeerServer())
	pkitest.WantError(t, h.ClientErr, certificate.ErrNotMember, "member 2")
}

func TestPeers_foreignSecret(t *testing.T) {
	w := newTestEnv(t)
	otherWorld := newTestEnv(t)
	for _, formed := range []bool{false, true} {
		one := w.start(1, t.TempDir())
		foreign := otherWorld.start(2, t.TempDir())
		if formed {
			w.join(one)
			otherWorld.log.leader = 2
			otherWorld.join(foreign)
		}

		for _, pair := range [][2]*Renewer{{one, foreign}, {foreign, one}} {
			h := pkitest.Shake(t, pair[0].PeerClient(pair[1].o.Member), pair[1].PeerServer())
			pkitest.WantError(t, h.ClientErr, certificate.ErrForeign, "trust domain "+pair[1].trustDomain, "this cluster is "+pair[0].trustDomain, "--cluster-secret-file")
			if h.ServerErr == nil {
				t.Fatal("the acceptor completed the handshake")
			}

			// If the dialer skips verification, the acceptor still refuses it.
			unverified := pair[0].PeerClient(pair[1].o.Member)
			unverified.VerifyConnection = nil
			h = pkitest.Shake(t, unverified, pair[1].PeerServer())
			pkitest.WantError(t, h.ServerErr, certificate.ErrForeign, "trust domain "+pair[0].trustDomain, "this cluster is "+pair[1].trustDomain)
		}
	}
}

func TestPeers_sameSecretOtherCluster(t *testing.T) {
	w := newTestEnv(t)
	members, _ := w.formCluster(1)
	otherWorld := &testEnv{t: t, secret: w.secret, clock: w.clock, log: newFakeLog(t), members: w.members}
	otherWorld.log.leader = 2
	foreign := otherWorld.start(2, t.TempDir())
	otherWorld.join(foreign)

	h := pkitest.Shake(t, foreign.PeerClient(1), members[0].PeerServer())
	pkitest.WantError(t, h.ClientErr, certificate.ErrForeign, "another CA of trust domain "+w.secret.TrustDomain())
	// The cross-certificate of the other cluster's CA is rejected.
	unverified := foreign.PeerClient(1)
	unverified.VerifyConnection = nil
	h = pkitest.Shake(t, unverified, members[0].PeerServer())
	pkitest.WantError(t, h.ServerErr, certificate.ErrForeign, "another cluster")
}

func TestPeers_onlyMembersOnThePeerPort(t *testing.T) {
	w := newTestEnv(t)
	members, _ := w.formCluster(1)
	one := members[0]
	cas := one.ring.Load().cas
	server := one.ring.Load().server.tls
	selfMade := pkitest.NewCA(t, certificate.AuthorityOptions{CN: "forged", TrustDomain: w.secret.TrustDomain()})
	plain := pkitest.NewCA(t, certificate.AuthorityOptions{})

	for name, c := range map[string]struct {
		config *tls.Config
		kind   error
		word   string
	}{
		"no certificate":   {pkitest.Outsider(), nil, "certificate"},
		"client":           {pkitest.Outsider(pkitest.Issue(t, cas.client, certificate.Request{Profile: certificate.ProfileClient, CN: "admin"})), certificate.ErrWrongHolder, "client port"},
		"user by peer CA":  {pkitest.Outsider(pkitest.Issue(t, cas.peer, certificate.Request{Profile: certificate.ProfileClient, CN: "admin"})), certificate.ErrWrongHolder, "client port"},
		"own server":       {pkitest.Outsider(server), certificate.ErrForeign, "another CA"},
		"member by client": {pkitest.Outsider(pkitest.Issue(t, cas.client, certificate.Request{Profile: certificate.ProfilePeer, Member: 2, Hosts: []string{"h"}})), certificate.ErrForeign, "another CA"},
		"server use only":  {pkitest.Outsider(pkitest.Issue(t, cas.peer, certificate.Request{Profile: certificate.ProfileServer, Member: 2, Hosts: []string{"h"}})), nil, "not accepted"},
		"forged":           {pkitest.Outsider(pkitest.Issue(t, selfMade, certificate.Request{Profile: certificate.ProfilePeer, Member: 2, Hosts: []string{"h"}})), certificate.ErrForeign, "another CA"},
		"of no domain":     {pkitest.Outsider(pkitest.Issue(t, plain, certificate.Request{Profile: certificate.ProfilePeer, CN: "x", Hosts: []string{"h"}})), certificate.ErrForeign, "no trust domain"},
	} {
		t.Run(name, func(t *testing.T) {
			h := pkitest.Shake(t, c.config, one.PeerServer())
			pkitest.WantError(t, h.ServerErr, c.kind, c.word)
			if h.ClientErr == nil {
				t.Fatal("the connection was accepted")
			}
		})
	}

	if _, err := one.PeerID(tls.ConnectionState{}); !errors.Is(err, certificate.ErrNoCertificate) {
		t.Errorf("PeerID without a certificate: %v", err)
	}
	if err := one.Refusal(tls.ConnectionState{}); !errors.Is(err, certificate.ErrNoCertificate) {
		t.Errorf("Refusal without a certificate: %v", err)
	}
}

func TestPeers_tls12IsRefused(t *testing.T) {
	w := newTestEnv(t)
	members, _ := w.formCluster(1)
	c := pkitest.Outsider(members[0].ring.Load().peer.tls)
	c.MaxVersion = tls.VersionTLS12
	if h := pkitest.Shake(t, c, members[0].PeerServer()); h.ServerErr == nil {
		t.Fatal("TLS 1.2 between members")
	}
}

func TestPeers_clocks(t *testing.T) {
	w := newTestEnv(t)
	local := w.start(1, t.TempDir())
	for _, c := range []struct {
		off  time.Duration
		word string
	}{
		{2 * time.Hour, "off by about 2h0m0s"},
		{20 * time.Minute, "off by about 20m0s"},
	} {
		o := w.options(2, t.TempDir())
		o.Now = func() time.Time { return w.clock.now().Add(c.off) }
		ahead, err := NewRenewer(o)
		must(t, err)

		h := pkitest.Shake(t, local.PeerClient(2), ahead.PeerServer())
		pkitest.WantError(t, h.ClientErr, certificate.ErrClock, "member 2", c.word, "the clock of this host or of the peer")
		unverified := ahead.PeerClient(1)
		unverified.VerifyConnection = nil
		h = pkitest.Shake(t, unverified, local.PeerServer())
		pkitest.WantError(t, h.ServerErr, certificate.ErrClock, c.word)
	}

	// Days ahead, the other certificate looks expired.
	o := w.options(2, t.TempDir())
	o.Now = func() time.Time { return w.clock.now().Add(72 * time.Hour) }
	ahead, err := NewRenewer(o)
	must(t, err)
	h := pkitest.Shake(t, ahead.PeerClient(1), local.PeerServer())
	pkitest.WantError(t, h.ClientErr, certificate.ErrClock, "expired", "clock", "48h0m0s")

	// A small clock skew is tolerated.
	o.Now = func() time.Time { return w.clock.now().Add(4 * time.Minute) }
	if ahead, err = NewRenewer(o); err != nil {
		t.Fatal(err)
	}
	mustHandshake(t, local, ahead)
	mustHandshake(t, ahead, local)
}

// mismatchedNameCert returns a certificate from the client CA with different users in its
// common name and its URI. Issue never creates such a certificate.
func mismatchedNameCert(t *testing.T, ca *certificate.Authority, cn, user string) tls.Certificate {
	t.Helper()
	key := pkitest.NewKey(t)
	template := pkitest.Issue(t, ca, certificate.Request{Profile: certificate.ProfileClient, CN: user}).Leaf
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		SerialNumber: template.SerialNumber, Subject: pkix.Name{CommonName: cn}, URIs: template.URIs, NotBefore: template.NotBefore, NotAfter: template.NotAfter,
		KeyUsage: template.KeyUsage, ExtKeyUsage: template.ExtKeyUsage, BasicConstraintsValid: true,
	}, ca.Certificate(), key.Public(), pkitest.KeyOf(t, ca))
	must(t, err)
	cert, err := x509.ParseCertificate(der)
	must(t, err)
	return tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}
}

func TestClients_port(t *testing.T) {
	w := newTestEnv(t)
	fresh := w.start(1, t.TempDir())
	if h := pkitest.Shake(t, pkitest.Outsider(), fresh.ClientServer()); !errors.Is(h.ServerErr, errNotReady) {
		t.Fatalf("before formation: %v", h.ServerErr)
	}

	port := fresh.ClientServer()
	w.join(fresh)
	ring := fresh.ring.Load()
	roots := x509.NewCertPool()
	roots.AddCert(ring.roots.clientCA)
	client := func(cert ...tls.Certificate) *tls.Config {
		return &tls.Config{RootCAs: roots, ServerName: "localhost", Time: w.clock.now, Certificates: cert, NextProtos: []string{"h2"}}
	}

	admin := pkitest.Issue(t, ring.cas.client, certificate.Request{Profile: certificate.ProfileClient, CN: "admin"})
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		c := client(admin)
		c.MaxVersion = version
		h := pkitest.Shake(t, c, port)
		if h.ClientErr != nil || h.ServerErr != nil {
			t.Fatalf("%v, %v", h.ClientErr, h.ServerErr)
		}
		if len(h.Server.VerifiedChains) == 0 || h.Server.VerifiedChains[0][0].Subject.CommonName != "admin" || h.Server.NegotiatedProtocol != "h2" {
			t.Fatalf("state %+v", h.Server)
		}
	}

	old := client(admin)
	old.MinVersion, old.MaxVersion = tls.VersionTLS10, tls.VersionTLS11
	if h := pkitest.Shake(t, old, port); h.ServerErr == nil {
		t.Error("TLS 1.1 was accepted")
	}

	weak := client(admin)
	weak.MaxVersion = tls.VersionTLS12
	weak.CipherSuites = []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA, tls.TLS_RSA_WITH_AES_128_CBC_SHA}
	if h := pkitest.Shake(t, weak, port); h.ServerErr == nil {
		t.Error("a suite without authenticated encryption was accepted")
	}

	admission, err := fresh.issueAdmission()
	must(t, err)
	expired := pkitest.Issue(t, ring.cas.client, certificate.Request{Profile: certificate.ProfileClient, CN: "admin", Lifetime: time.Minute, Now: pkitest.Start.Add(-4 * time.Minute)})

	for name, cert := range map[string][]tls.Certificate{
		"none":         nil,
		"peer":         {ring.peer.tls},
		"admission":    {admission.tls},
		"server":       {ring.server.tls},
		"foreign user": {pkitest.Issue(t, pkitest.NewCA(t, certificate.AuthorityOptions{TrustDomain: "other"}), certificate.Request{Profile: certificate.ProfileClient, CN: "admin"})},
		"by peer CA":   {pkitest.Issue(t, ring.cas.peer, certificate.Request{Profile: certificate.ProfileClient, CN: "admin"})},
		"member":       {pkitest.Issue(t, ring.cas.client, certificate.Request{Profile: certificate.ProfilePeer, Member: 1, Hosts: []string{"h"}})},
		"expired":      {expired},
		"two users":    {mismatchedNameCert(t, ring.cas.client, "admin", "root")},
	} {
		t.Run(name, func(t *testing.T) {
			c := client()
			c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
				if cert == nil {
					return &tls.Certificate{}, nil
				}
				return &cert[0], nil
			}
			h := pkitest.Shake(t, c, port)
			if h.ServerErr == nil || h.ClientErr == nil {
				t.Fatalf("the connection was accepted: %v, %v", h.ClientErr, h.ServerErr)
			}
		})
	}
}

func TestExplain_clientSide(t *testing.T) {
	w := newTestEnv(t)
	members, _ := w.formCluster(1)
	ring := members[0].ring.Load()
	admin := pkitest.Issue(t, ring.cas.client, certificate.Request{Profile: certificate.ProfileClient, CN: "admin"})

	dial := func(ca *x509.Certificate, name string, now time.Time) error {
		roots := x509.NewCertPool()
		roots.AddCert(ca)
		h := pkitest.Shake(t, &tls.Config{RootCAs: roots, ServerName: name, Certificates: []tls.Certificate{admin}, Time: func() time.Time { return now }}, members[0].ClientServer())
		return h.ClientErr
	}

	other := pkitest.NewCA(t, certificate.AuthorityOptions{})
	pkitest.WantError(t, certificate.Explain(dial(other.Certificate(), "localhost", pkitest.Start), "", pkitest.Start), certificate.ErrForeign, w.secret.TrustDomain(), "--cacert")
	pkitest.WantError(t, certificate.Explain(dial(other.Certificate(), "localhost", pkitest.Start), "mine", pkitest.Start), certificate.ErrForeign, w.secret.TrustDomain(), "this cluster is mine")
	later := pkitest.Start.Add(100 * 24 * time.Hour)
	pkitest.WantError(t, certificate.Explain(dial(ring.roots.clientCA, "localhost", later), "", later), certificate.ErrClock, "expired", "member 1")
	pkitest.WantError(t, certificate.Explain(dial(ring.roots.clientCA, "elsewhere", pkitest.Start), "", pkitest.Start), certificate.ErrWrongHolder, "elsewhere", "n.example.com")

	if err := certificate.Explain(nil, "", pkitest.Start); err != nil {
		t.Error(err)
	}
	unrelated := errors.New("unrelated")
	if err := certificate.Explain(unrelated, "", pkitest.Start); !errors.Is(err, unrelated) {
		t.Error(err)
	}
}

func TestSettings_noTickets(t *testing.T) {
	w := newTestEnv(t)
	members, _ := w.formCluster(1)
	inner, err := members[0].ClientServer().GetConfigForClient(nil)
	must(t, err)
	for i, c := range []*tls.Config{members[0].PeerServer(), members[0].PeerClient(2), members[0].ClientServer(), inner} {
		if !c.SessionTicketsDisabled || c.ClientSessionCache != nil || c.MinVersion < tls.VersionTLS12 {
			t.Errorf("configuration %d: tickets, or an old TLS", i)
		}
	}
	if !slices.Equal(inner.NextProtos, []string{"h2", "http/1.1"}) {
		t.Errorf("protocols %v", inner.NextProtos)
	}
}
