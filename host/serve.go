package host

import (
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"slices"
	"sync"
)

// ServePeers answers HTTP on the peer port of a host whose member does not run yet, until stop is called.
// settings returns the current TLS settings. It is nil for plaintext.
func ServePeers(listeners []net.Listener, settings func() *tls.Config, handler http.Handler) (stop func()) {
	server := &http.Server{
		Handler: handler, ReadTimeout: RequestTimeout, WriteTimeout: RequestTimeout, MaxHeaderBytes: 16 << 10,
		ErrorLog: log.New(io.Discard, "", 0), // the other side reports failed handshakes
	}
	forClient := func(hello *tls.ClientHelloInfo) (*tls.Config, error) { return onlyHTTP(settings(), hello) }

	var serving sync.WaitGroup
	for _, ln := range listeners {
		if settings != nil {
			ln = tls.NewListener(ln, &tls.Config{MinVersion: tls.VersionTLS12, GetConfigForClient: forClient})
		}
		serving.Go(func() { _ = server.Serve(ln) }) // it returns after Close
	}

	return func() {
		_ = server.Close()
		serving.Wait()
	}
}

// onlyHTTP refuses other protocols. A member that dials for a session must not see the certificate: it
// would conclude that the address belongs to another member, and a founder would give up.
func onlyHTTP(settings *tls.Config, hello *tls.ClientHelloInfo) (*tls.Config, error) {
	otherProtocol := len(hello.SupportedProtos) > 0 && !slices.Contains(hello.SupportedProtos, "http/1.1")
	switch {
	case settings == nil || otherProtocol:
		return nil, errors.New("this host is not a member yet")
	case settings.GetConfigForClient != nil:
		return settings.GetConfigForClient(hello)
	}
	return settings, nil
}
