package client

import (
	"context"
	"crypto/tls"
	"net"
	"os"
	"sync/atomic"

	"google.golang.org/grpc/credentials"

	"github.com/conclave-kv/conclave/pki/filetls"
)

// reloadingCredentials read the CA file for each connection, so that a long-running command
// survives a CA rotation. While the file is unusable, they keep the CAs that it last had.
type reloadingCredentials struct {
	credentials.TransportCredentials
	caFile string
	config *atomic.Pointer[tls.Config] // shared by clones
}

func newReloadingCredentials(config *tls.Config, caFile string) credentials.TransportCredentials {
	c := reloadingCredentials{credentials.NewTLS(config), caFile, new(atomic.Pointer[tls.Config])}
	c.config.Store(config.Clone())
	return c
}

func (c reloadingCredentials) Clone() credentials.TransportCredentials { return c }

func (c reloadingCredentials) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if info, err := os.Stat(c.caFile); err == nil && info.Mode().IsRegular() { // a pipe can be read only once
		if read, err := (filetls.ClientFiles{CACert: c.caFile}).Config(); err == nil {
			config := c.config.Load().Clone()
			config.RootCAs = read.RootCAs
			c.config.Store(config)
		}
	}
	return credentials.NewTLS(c.config.Load()).ClientHandshake(ctx, authority, raw)
}
