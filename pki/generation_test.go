package pki

import (
	"testing"

	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

func TestAuthority_cross(t *testing.T) {
	s := pkitest.NewSecret(t)
	g, err := s.NewGeneration(1, pkitest.Start)
	must(t, err)
	cas := decryptedCAs(t, s, g)
	r, err := parseGeneration(g)
	must(t, err)
	leaf := pkitest.Issue(t, cas.peer, certificate.Request{Profile: certificate.ProfilePeer, Member: 1, Hosts: []string{"h"}}).Leaf
	pkitest.Strict(t, "sslserver", r.peer, leaf)
	pkitest.Strict(t, "sslserver", s.Admission().Certificate(), leaf, r.peerCross)
	pkitest.Strict(t, "sslclient", r.clientCA, pkitest.Issue(t, cas.client, certificate.Request{Profile: certificate.ProfileClient, CN: "a"}).Leaf)
	if string(r.peerCross.SubjectKeyId) != string(r.peer.SubjectKeyId) || r.peerCross.MaxPathLen != 0 || !r.peerCross.MaxPathLenZero {
		t.Fatal("the cross-certificate is not the peer CA's, or may sign CAs")
	}
}
