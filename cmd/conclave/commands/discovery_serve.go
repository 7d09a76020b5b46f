package commands

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap/discovery"
	"github.com/conclave-kv/conclave/internal/base/logging"
)

// discoveryService configures a stand-alone discovery service.
type discoveryService struct {
	URLs     []url.URL   // http or https
	TLS      *tls.Config // required for https URLs
	DataFile string      // created if missing
	TokenTTL time.Duration
	Log      zerolog.Logger
}

// serveDiscovery serves on all URLs or on none, until ctx is done or a listener fails.
func serveDiscovery(ctx context.Context, o discoveryService) error {
	file, err := discovery.OpenFile(o.DataFile)
	if err != nil {
		return fmt.Errorf("--data-file: %w", err)
	}
	defer file.Close() //nolint:errcheck // every change is already on disk

	listeners := make([]net.Listener, len(o.URLs))
	for i, u := range o.URLs {
		ln, err := new(net.ListenConfig).Listen(ctx, "tcp", u.Host)
		if err != nil {
			return fmt.Errorf("--listen-discovery-urls %s: %w", u.String(), err)
		}
		defer ln.Close() //nolint:errcheck // Serve usually has closed it
		listeners[i] = ln
		if u.Scheme == "https" {
			listeners[i] = tls.NewListener(ln, o.TLS)
		}
	}

	server := &http.Server{
		Handler:           discovery.NewService(file, o.TokenTTL, o.Log),
		ReadHeaderTimeout: 10 * time.Second, ReadTimeout: 20 * time.Second, WriteTimeout: 2 * time.Minute, IdleTimeout: 2 * time.Minute,
		MaxHeaderBytes: 16 << 10, ErrorLog: log.New(logging.DebugLines(o.Log), "", 0),
	}

	var serving sync.WaitGroup
	defer serving.Wait()
	failed := make(chan error, len(listeners))
	for i, u := range o.URLs {
		serving.Go(func() { failed <- server.Serve(listeners[i]) })
		if addr, ok := listeners[i].Addr().(*net.TCPAddr); ok { // the URL may have port 0
			u.Host = net.JoinHostPort(u.Hostname(), strconv.Itoa(addr.Port))
		}
		o.Log.Info().Str("url", u.String()).Str("data-file", o.DataFile).Msg("serving discovery; request a token at /new?size=3")
	}

	select {
	case err = <-failed:
	case <-ctx.Done():
	}
	return errors.Join(err, server.Close())
}
