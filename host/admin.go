package host

import (
	"context"
	"crypto/tls"
	"net"

	"github.com/conclave-kv/conclave/api/listener"
	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/pki/localcert"
)

// Admin is the temporary root credential of one command that administers the cluster from a member's host.
// Like that of RootTLS, it is not in the inventory. But the member knows that it comes from its own host.
type Admin struct {
	DataDir string
	TLS     *tls.Config
}

// NewAdmin issues the credential, which the caller closes. The member's cluster secret or host key must be readable.
func NewAdmin(member config.Config) (*Admin, error) {
	ca, roots, err := openClientCA(member)
	if err != nil {
		return nil, err
	}
	cert, err := issueRoot(ca, localcert.Lifetime)
	if err != nil {
		return nil, err
	}
	// In a read-only directory, the member treats it like any other certificate outside the inventory.
	_ = localcert.Mark(member.DataDir, cert.Leaf)
	tlsConfig := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots, Certificates: []tls.Certificate{*cert}}
	return &Admin{DataDir: member.DataDir, TLS: tlsConfig}, nil
}

// Close removes the credential's marker from the data directory.
func (a *Admin) Close() { localcert.Unmark(a.DataDir, a.TLS.Certificates[0].Leaf) }

// NeededAt reports whether the member itself listens at an address, and accepts only TLS there. Its settings
// cannot tell, because it may have been started with flags.
func (a *Admin) NeededAt(ctx context.Context, address string) bool {
	id, _, err := datadir.At(a.DataDir, "").Load()
	if err != nil {
		return false
	}

	conn, err := dnssrv.System{}.DialContext(ctx, "tcp", address)
	if err != nil {
		return false
	}

	name, _, _ := net.SplitHostPort(address) // it was dialed
	return memberAt(ctx, conn, name, a.TLS) == id.MemberID && listener.RejectsPlaintext(ctx, conn.RemoteAddr().String())
}
