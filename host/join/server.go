package join

import (
	"context"
	"crypto/tls"
	"net/http"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/pki/vault"
)

// credentialsAge is how long a candidate uses its certificates before it loads them again. A standby
// may wait for months, and the operator may replace the cluster secret meanwhile.
const credentialsAge = 5 * time.Second

// credentials are a candidate's TLS settings. server is nil for plaintext.
type credentials struct {
	server   *tls.Config
	client   *host.Client
	hostKey  string // the public half, or ""
	loadedAt time.Time
}

// loadCredentials loads the certificates unless they are recent. After an error the old ones stay.
func (c *Candidate) loadCredentials() error {
	old := c.credentials.Load()
	if old != nil && time.Since(old.loadedAt) < credentialsAge {
		return nil
	}

	// The ID that follows from the URLs may be that of a member, which peers would refuse.
	id := ^bootstrap.MemberID(c.self.PeerURLs, c.h.Config.InitialClusterToken)
	settings, err := c.h.PeerTLS(bootstrap.Plan{Self: id, PeerURLs: c.self.PeerURLs})
	if err != nil {
		return err
	}

	next := &credentials{client: c.h.ClientWith(host.QueryTLS(settings)), loadedAt: time.Now()}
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
	return config.PeerListenURLs(cfg, urls, network), err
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
	var settings func() *tls.Config
	if config.AllSecure(c.self.PeerURLs) {
		settings = func() *tls.Config { return c.credentials.Load().server }
	}
	c.listening = true
	return host.ServePeers(listeners, settings, c), nil
}

// ServeHTTP implements http.Handler.
func (c *Candidate) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != host.StatusPath {
		http.Error(w, "this host has no data, and is waiting to form or join a cluster", http.StatusServiceUnavailable)
		return
	}
	request, ok := host.ReadRequest(w, r)
	if !ok {
		return
	}
	if request.Changed {
		wait.Signal(c.peerChanged)
	}
	host.WriteAnswer(w, *c.answer.Load())
}
