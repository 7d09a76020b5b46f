package acme

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	rfc8555 "golang.org/x/crypto/acme"
	"golang.org/x/net/netutil"

	"github.com/conclave-kv/conclave/internal/base/descriptors"
)

// The challenges by which a host proves that it has a name: a file over HTTP (RFC 8555, section
// 8.3), or a certificate over TLS (RFC 8737).
const (
	HTTP01    = "http-01"
	TLSALPN01 = "tls-alpn-01"
)

// DefaultListen returns the address at which the server looks for the proof of a challenge.
func DefaultListen(challenge string) string {
	if challenge == TLSALPN01 {
		return ":443"
	}
	return ":80"
}

// slowValidation is how long a validation may take before it is logged. Some servers retry for minutes.
const slowValidation = 10 * time.Second

// solveChallenges answers the challenges of an order. It opens the port only for that time.
func solveChallenges(ctx context.Context, server *rfc8555.Client, order *rfc8555.Order, o Options) error {
	if order.Status == rfc8555.StatusReady {
		return nil // the server has reused earlier authorizations
	}

	p := &solver{client: server}
	stop, err := p.listen(ctx, o)
	if err != nil {
		return err
	}
	defer stop()

	for _, url := range order.AuthzURLs {
		authz, err := server.GetAuthorization(ctx, url)
		if err != nil {
			return err
		}
		if authz.Status == rfc8555.StatusValid {
			continue
		}
		if err := p.accept(ctx, authz, o.Challenge); err != nil {
			return err
		}

		host := authz.Identifier.Value
		port := strings.TrimPrefix(DefaultListen(o.Challenge), ":")
		slowWarning := time.AfterFunc(slowValidation, func() {
			o.Log.Warn().Str("host", host).Str("port", port).Str("listen-acme", o.Listen).Msg("waiting for the ACME server to validate the challenge on this host")
		})
		_, err = server.WaitAuthorization(ctx, url)
		slowWarning.Stop()
		if err != nil {
			_, invalid := errors.AsType[*rfc8555.AuthorizationError](err)
			err = fmt.Errorf("the ACME server must be able to reach %s on port %s, served by --listen-acme %s: %w", host, port, o.Listen, err)
			if invalid {
				return validationError{err, host}
			}
			return err
		}
	}
	return nil
}

// solver serves the proof for one host at a time.
type solver struct {
	client *rfc8555.Client

	mu         sync.Mutex
	path, text string
	cert       *tls.Certificate
}

// accept prepares the proof for the challenge of that kind, and tells the server to check it.
func (p *solver) accept(ctx context.Context, authz *rfc8555.Authorization, kind string) error {
	host := authz.Identifier.Value
	var offered []string
	for _, c := range authz.Challenges {
		offered = append(offered, c.Type)
		if c.Type != kind {
			continue
		}
		if err := p.prepare(c, host); err != nil {
			return err
		}
		_, err := p.client.Accept(ctx, c)
		return err
	}
	return validationError{fmt.Errorf("--acme-challenge %s: for %s the server offers only %s", kind, host, strings.Join(offered, ", ")), host}
}

func (p *solver) prepare(c *rfc8555.Challenge, host string) (err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.Type == HTTP01 {
		p.path = p.client.HTTP01ChallengePath(c.Token)
		p.text, err = p.client.HTTP01ChallengeResponse(c.Token)
		return err
	}
	cert, err := p.client.TLSALPN01ChallengeCert(c.Token, host)
	p.cert = &cert
	return err
}

// ServeHTTP serves the proof for HTTP01, and nothing else.
func (p *solver) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	path, text := p.path, p.text
	p.mu.Unlock()
	if path == "" || r.URL.Path != path {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	_, _ = w.Write([]byte(text)) // the server retries
}

// certificate returns the proof for TLSALPN01.
func (p *solver) certificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cert == nil {
		return nil, errors.New("no challenge is pending")
	}
	return p.cert, nil
}

// listen opens the port for challenges until stop is called.
func (p *solver) listen(ctx context.Context, o Options) (stop func(), err error) {
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", o.Listen)
	if err != nil {
		return nil, fmt.Errorf("--listen-acme %s: %w; the ACME server validates challenges on port %s: allow this process to listen on it, or forward it to another port",
			o.Listen, err, strings.TrimPrefix(DefaultListen(o.Challenge), ":"))
	}
	ln = netutil.LimitListener(ln, descriptors.ProcessLimit().ForMinorPort())

	server := &http.Server{
		Handler: p, ReadTimeout: 10 * time.Second, WriteTimeout: 10 * time.Second, MaxHeaderBytes: 16 << 10, ErrorLog: log.New(io.Discard, "", 0),
		TLSConfig: &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: []string{rfc8555.ALPNProto}, GetCertificate: p.certificate},
		// tls-alpn-01 validates only the handshake, so the handler does nothing.
		TLSNextProto: map[string]func(*http.Server, *tls.Conn, http.Handler){rfc8555.ALPNProto: func(*http.Server, *tls.Conn, http.Handler) {}},
	}

	done := make(chan struct{})
	go func() {
		defer close(done)
		if o.Challenge == TLSALPN01 {
			_ = server.ServeTLS(ln, "", "")
		} else {
			_ = server.Serve(ln)
		}
	}()
	return func() { _ = server.Close(); <-done }, nil
}
