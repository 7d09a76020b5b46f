package filetls

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"testing"
)

// A peer on a socket file has no address that a certificate could name.
func TestFileTLS_peerOnSocketFile(t *testing.T) {
	cert := &x509.Certificate{DNSNames: []string{"m1.invalid"}, IPAddresses: []net.IP{net.IPv4(192, 0, 2, 1)}}
	state := tls.ConnectionState{PeerCertificates: []*x509.Certificate{cert}}
	f := &TLS{}
	if err := f.checkAddress(state, &net.UnixAddr{Name: "@", Net: "unix"}); err != nil {
		t.Error(err)
	}
	if err := f.checkAddress(tls.ConnectionState{}, &net.UnixAddr{Name: "@", Net: "unix"}); err == nil {
		t.Error("a peer without a certificate was accepted")
	}
}
