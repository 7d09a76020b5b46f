package pki

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/big"
	"os"
	"path/filepath"
	"testing"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
	"github.com/conclave-kv/conclave/pki/vault"
)

// signAs forges a certificate with a stolen CA key, copying the name and serial number of original. If
// claimedIssuer is set, the certificate has that CA's key ID as its authority key ID.
func signAs(t *testing.T, stolenCA *certificate.Authority, original *x509.Certificate, claimedIssuer *x509.Certificate) tls.Certificate {
	t.Helper()
	key := pkitest.NewKey(t)
	parent := *stolenCA.Certificate()
	if claimedIssuer != nil {
		parent.SubjectKeyId = claimedIssuer.SubjectKeyId
	}
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		SerialNumber: new(big.Int).Set(original.SerialNumber), Subject: original.Subject, URIs: original.URIs, NotBefore: original.NotBefore, NotAfter: original.NotAfter.Add(time.Hour),
		KeyUsage: original.KeyUsage, ExtKeyUsage: original.ExtKeyUsage, DNSNames: original.DNSNames, IPAddresses: original.IPAddresses, BasicConstraintsValid: true,
	}, &parent, key.Public(), pkitest.KeyOf(t, stolenCA))
	must(t, err)
	cert, err := x509.ParseCertificate(der)
	must(t, err)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: cert}
}

func TestEvict_stolenDiskGrantsNoAccess(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	m := w.startHosts(3)
	root, rootCAs := issueUserCert(t, m[0], "root")
	w.settle(m...)

	stolen := filepath.Join(t.TempDir(), "stolen")
	must(t, os.CopyFS(stolen, os.DirFS(m[2].o.DataDir)))
	stolenOptions := m[2].o
	stolenOptions.DataDir = stolen
	thief, err := NewRenewer(stolenOptions) // with its secret file and host key
	must(t, err)
	cas := thief.ring.Load().cas
	if cas == nil {
		t.Fatal("the stolen disk, host key and secret do not decrypt even the previous CAs")
	}

	ctx := context.Background()
	// The eviction is refused while another member shares the host key.
	o := w.hostOptions(4, filepath.Join(t.TempDir(), "d"))
	o.HostKeyFile = m[2].o.HostKeyFile
	w.mu.Lock()
	w.members[4] = true
	w.mu.Unlock()
	w.join(w.run(o))
	_, err = m[0].Issuer().Evict(ctx, &pb.EvictRequest{Member: 3, Confirmed: true})
	pkitest.WantError(t, err, certificate.ErrRequest, "member 4 has the same host key")
	w.mu.Lock()
	delete(w.members, 4)
	w.mu.Unlock()

	_, err = m[2].Issuer().Evict(ctx, &pb.EvictRequest{Member: 3, Confirmed: true})
	pkitest.WantError(t, err, certificate.ErrRequest, "itself")
	// Without confirmation, Evict only returns its plan.
	plan, err := m[0].Issuer().Evict(ctx, &pb.EvictRequest{Member: 3})
	if err != nil || len(plan.GetRenew()) != 1 || len(plan.GetEnded()) != 0 || len(plan.GetTrust().GetCas()) != 1 {
		t.Fatalf("not confirmed: %v, %v", plan, err)
	}

	for range 2 { // repeating it changes nothing
		resp, err := m[0].Issuer().Evict(ctx, &pb.EvictRequest{Member: 3, Confirmed: true})
		if err != nil || len(resp.GetTrust().GetCas()) != 2 || resp.GetTrust().GetSecret() != 0 {
			t.Fatalf("%v, %v", resp, err)
		}
	}
	w.settle(m[:2]...)

	wantPeersConnect(t, m[0], m[1])
	if err := errors.Join(dialClientPort(t, m[0], root, rootCAs), dialClientPort(t, m[1], root, rootCAs)); err != nil {
		t.Fatalf("a certificate that was in the inventory: %v", err)
	}

	expectRejected := func(name string, config *tls.Config) {
		t.Helper()
		for _, r := range m[:2] {
			h := pkitest.Shake(t, config, r.PeerServer())
			if h.ServerErr == nil && r.Refusal(h.Server) == nil {
				t.Errorf("%s is accepted on the peer port of member %x", name, r.o.Member)
			}
			if h := pkitest.Shake(t, config, r.ClientServer()); h.ServerErr == nil {
				t.Errorf("%s is accepted on the client port of member %x", name, r.o.Member)
			}
		}
	}

	newest := m[0].ring.Load().roots
	newcomer, err := NewRenewer(w.options(4, t.TempDir()))
	must(t, err)
	expectRejected("the member itself", thief.PeerClient(0))
	expectRejected("a new member with the old secret", newcomer.PeerClient(0))
	expectRejected("root, signed again", pkitest.Outsider(signAs(t, cas.client, root.Leaf, nil)))
	expectRejected("root, signed again as if by the new CA", pkitest.Outsider(signAs(t, cas.client, root.Leaf, newest.clientCA)))
	expectRejected("member 2, signed again", pkitest.Outsider(signAs(t, cas.peer, m[1].ring.Load().peer.leaf(), nil)))
	expectRejected("member 2, signed again as if by the new CA", pkitest.Outsider(signAs(t, cas.peer, m[1].ring.Load().peer.leaf(), newest.peer)))

	for name, k := range map[string]vault.Keychain{"secret": {Secret: w.secret}, "host key": {Host: thief.host.Load()}} {
		if _, err := k.Open(w.member(1).Ledger().Trust()); !errors.Is(err, vault.ErrLocked) {
			t.Errorf("the %s of the stolen host decrypts the new keys: %v", name, err)
		}
	}
	// A host that has recorded the eviction refuses a backup from before it.
	o = m[0].o
	o.DataDir = stolen
	o.Member = 3
	_, err = NewRenewer(o)
	pkitest.WantError(t, err, nil, "--keep-cas")
}

func TestEvict_explainsAStaleSecret(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	m := w.startHosts(4)
	for id := uint64(4); id > 2; id-- { // each eviction makes the members' certificate chain longer
		if _, err := m[0].Issuer().Evict(t.Context(), &pb.EvictRequest{Member: id, Confirmed: true}); err != nil {
			t.Fatal(err)
		}
		w.settle(m[:id-1]...)
		stale, err := NewRenewer(w.options(5, t.TempDir()))
		must(t, err)
		h := pkitest.Shake(t, stale.PeerClient(0), m[0].PeerServer())
		pkitest.WantError(t, h.ClientErr, certificate.ErrForeign, "--cluster-secret-file is stale")
	}
}
