package backup

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"golang.org/x/net/http/httpproxy"

	"github.com/conclave-kv/conclave/internal/base/outage"
	"github.com/conclave-kv/conclave/internal/base/pemfile"
)

// proxyFromEnvironment is the value of Access.Proxy that selects the proxy variables.
const proxyFromEnvironment = "environment"

var errProxy = errors.New("--backup-proxy must be http://HOST:PORT, https://HOST:PORT or " + proxyFromEnvironment +
	"; if the proxy needs a password, set both HTTPS_PROXY and HTTP_PROXY to its URL and pass --backup-proxy=" + proxyFromEnvironment)

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// transport returns a transport that uses only the proxy of a, and also trusts the CAs of
// AWS_CA_BUNDLE.
func (a Access) transport(secure bool) (*http.Transport, error) {
	t, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, err
	}
	if a.dial != nil {
		t.DialContext = a.dial
	}

	switch proxy, ok := parseServer(a.Proxy); {
	case a.Proxy == "":
		t.Proxy = nil
	case a.Proxy == proxyFromEnvironment:
		t.Proxy = http.ProxyFromEnvironment
	case ok:
		t.Proxy = http.ProxyURL(proxy)
	default:
		return nil, errProxy
	}
	t.OnProxyConnectResponse = func(_ context.Context, proxy *url.URL, _ *http.Request, resp *http.Response) error {
		if resp.StatusCode != http.StatusOK {
			return proxyError(proxy, resp.StatusCode)
		}
		return nil
	}

	file := os.Getenv("AWS_CA_BUNDLE")
	if !secure || file == "" {
		return t, nil
	}
	roots, err := readRoots(file)
	if err != nil {
		return nil, outage.Mark(err)
	}
	t.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots}
	return t, nil
}

// readRoots returns the system's CAs and those in a file.
func readRoots(file string) (*x509.CertPool, error) {
	pem, err := readFile(file)
	if err != nil {
		return nil, fmt.Errorf("AWS_CA_BUNDLE: %w", err)
	}
	if pem, err = pemfile.Text(pem); err != nil {
		return nil, fmt.Errorf("AWS_CA_BUNDLE: %s has no certificate in PEM: %w", file, err)
	}

	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	if !roots.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("AWS_CA_BUNDLE: %s has no certificate in PEM", file)
	}
	return roots, nil
}

// pageTimeout bounds one page of a listing, for which a server may step over millions of delete markers.
const pageTimeout = 5 * time.Minute

// withSlowListings counts each page of a listing as progress, and suspends the stall timeouts
// for pageTimeout once the server has the request.
func withSlowListings(t *http.Transport) http.RoundTripper {
	slow := t.Clone()
	slow.ResponseHeaderTimeout = 0
	slow.IdleConnTimeout = time.Second // a connection that has died would look like a slow page
	return roundTripFunc(func(r *http.Request) (*http.Response, error) {
		ctx := r.Context()
		q := r.URL.Query()
		isListing := q.Has("list-type") || q.Has("uploads")
		if r.Method != http.MethodGet || !isListing {
			return t.RoundTrip(r)
		}
		reportProgress(ctx)
		trace := &httptrace.ClientTrace{WroteHeaders: func() { expectDelay(ctx, pageTimeout) }}
		return slow.RoundTrip(r.WithContext(httptrace.WithClientTrace(ctx, trace)))
	})
}

// proxyError describes a request that a proxy rejected. It omits the password in the proxy's URL.
func proxyError(proxy *url.URL, status int) error {
	err := fmt.Errorf("the proxy %s returned %d %s", proxy.Host, status, http.StatusText(status))
	if status == http.StatusProxyAuthRequired {
		return fmt.Errorf("%w; set both HTTPS_PROXY and HTTP_PROXY to its URL with a valid user and password, and pass --backup-proxy=%s", err, proxyFromEnvironment)
	}
	return err
}

// ignoredProxy returns the name of the proxy variable that would apply to an endpoint, but is not used.
// None applies to loopback, or to hosts in NO_PROXY.
func (a Access) ignoredProxy(endpoint *url.URL) string {
	if proxy, _ := httpproxy.FromEnvironment().ProxyFunc()(endpoint); proxy == nil {
		return ""
	}
	scheme := endpoint.Scheme
	for _, name := range []string{strings.ToUpper(scheme) + "_PROXY", scheme + "_proxy"} {
		if a.Proxy == "" && os.Getenv(name) != "" {
			return name
		}
	}
	return ""
}
