package join

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/internal/host"
	"github.com/conclave-kv/conclave/internal/host/config"
	"github.com/conclave-kv/conclave/pki/vault"
)

// credentialsAge is how long a candidate uses its certificates before it loads them again. A standby
// may wait for months, and the operator may replace the cluster secret meanwhile.
const credentialsAge = 5 * time.Second

// credentials are a candidate's TLS settings. server is nil for plaintext.
type credentials struct {
	server  *tls.Config
	client  *host.Client
	hostKey string // the public half, or ""
	loaded  time.Time
}

// loadCredentials loads the certificates unless they are recent. After an error the old ones stay.
func (c *Candidate) loadCredentials() error {
	old := c.credentials.Load()
	if old != nil && time.Since(old.loaded) < credentialsAge {
		return nil
	}
	// The ID that follows from the URLs may be that of a member, which peers would refuse.
	id := ^bootstrap.MemberID(c.self.PeerURLs, c.h.Config.InitialClusterToken)
	settings, err := c.h.PeerTLS(bootstrap.Plan{Self: id, PeerURLs: c.self.PeerURLs})
	if err != nil {
		return err
	}
	next := &credentials{client: c.h.ClientWith(host.AskTLS(settings)), loaded: time.Now()}
	if settings != nil {
		next.server = settings.PeerServer()
	}
	if key, err := vault.LoadHostKey(config.HostKeyFile(c.h.Config)); err == nil { // a new host has none
		next.hostKey = key.Recipient()
	}
	c.closeClient()
	c.credentials.Store(next)
	return nil
}

func (c *Candidate) closeClient() {
	if current := c.credentials.Load(); current != nil {
		current.client.Close()
	}
}

// listenURLs returns where to listen. A host that has found its own address listens on all, because
// discovery may list it with several.
func (c *Candidate) listenURLs() (config.URLs, error) {
	cfg := c.h.Config
	if len(cfg.ListenPeerURLs) > 0 {
		return cfg.ListenPeerURLs, nil
	}
	var network config.Network
	if len(cfg.AdvertisePeerURLs) > 0 {
		network = config.LocalNetwork()
	}
	urls, err := config.ParseURLs(c.record.URLs())
	return config.ListenURLs(urls, network), err
}

// listen answers requests on the peer port until stop is called.
func (c *Candidate) listen(ctx context.Context) (stop func(), err error) {
	urls, err := c.listenURLs()
	if err != nil {
		return nil, err
	}
	listeners, err := c.o.Listen(ctx, urls)
	if err != nil {
		return nil, err
	}
	server := &http.Server{
		Handler: c, ReadTimeout: host.RequestTimeout, WriteTimeout: host.RequestTimeout, MaxHeaderBytes: 16 << 10,
		ErrorLog: log.New(io.Discard, "", 0), // the other side reports failed handshakes
	}
	var serving sync.WaitGroup
	for _, ln := range listeners {
		if config.AllSecure(c.self.PeerURLs) {
			ln = tls.NewListener(ln, &tls.Config{MinVersion: tls.VersionTLS12, GetConfigForClient: c.serverTLS})
		}
		serving.Go(func() { _ = server.Serve(ln) }) // it returns after Close
	}
	return func() {
		_ = server.Close()
		serving.Wait()
	}, nil
}

// serverTLS accepts only HTTP. A member that dials for a session must not see the certificate: it
// would conclude that the address belongs to another member, and a founder would give up.
func (c *Candidate) serverTLS(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	settings := c.credentials.Load().server
	switch {
	case settings == nil || len(hello.SupportedProtos) > 0 && !slices.Contains(hello.SupportedProtos, "http/1.1"):
		return nil, errors.New("this host is not a member yet")
	case settings.GetConfigForClient != nil:
		return settings.GetConfigForClient(hello)
	}
	return settings, nil
}

// ServeHTTP implements http.Handler.
func (c *Candidate) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != host.StatusPath {
		http.Error(w, "this host has no data, and is waiting to found or join a cluster", http.StatusServiceUnavailable)
		return
	}
	if _, ok := host.ReadRequest(w, r); ok {
		host.WriteAnswer(w, *c.answer.Load())
	}
}
