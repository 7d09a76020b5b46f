package discovery

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
)

const (
	// requestTimeout bounds every request except the long poll of Wait.
	requestTimeout   = 10 * time.Second
	maxResponseBytes = 1 << 20
	maxRedirects     = 5
)

// URL is the bootstrap.Source behind --discovery: a URL that was made for one cluster. As in
// etcd, the URL is also the cluster's token.
type URL struct {
	address string  // as given
	base    url.URL // of requests
	client  *http.Client
	index   uint64   // of the registry, at the last lookup
	local   net.Addr // of the last request's connection
	mode    lookupMode
}

var (
	_ bootstrap.Source = (*URL)(nil)
	_ bootstrap.Waiter = (*URL)(nil)
)

// URLOptions are the settings of a URL.
type URLOptions struct {
	Address string // --discovery
	Proxy   string // --discovery-proxy, or empty; variables such as http_proxy are ignored
	// Dial connects to the registry or the proxy; nil uses the default dialer.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
}

// NewURL checks the options. Errors count as bootstrap.ErrRefused.
func NewURL(o URLOptions) (*URL, error) {
	if strings.Contains(o.Address, "@") || strings.Contains(o.Proxy, "@") {
		return nil, bootstrap.Refusef("--discovery or --discovery-proxy contains @; passwords are not supported in these URLs")
	}
	u, err := url.Parse(o.Address)
	if err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
		return nil, bootstrap.Refusef("--discovery %q is not an http or https URL; use the URL returned by the service's /new?size=3", o.Address)
	}
	if strings.Trim(u.Path, "/") == "" || u.RawQuery != "" || u.Fragment != "" {
		return nil, bootstrap.Refusef("--discovery %q has no token, or has a query or fragment; use the URL returned by the service's /new?size=3", o.Address)
	}

	transport := &http.Transport{DialContext: o.Dial, TLSHandshakeTimeout: requestTimeout, MaxConnsPerHost: 4}
	if o.Proxy != "" {
		if !strings.Contains(o.Proxy, "://") {
			o.Proxy = "http://" + o.Proxy
		}
		proxy, err := url.Parse(o.Proxy)
		if err != nil || proxy.Host == "" {
			return nil, bootstrap.Refusef("--discovery-proxy %q is not a valid URL; use the form http://host:3128", o.Proxy)
		}
		transport.Proxy = http.ProxyURL(proxy)
	}

	base := url.URL{Scheme: u.Scheme, Host: u.Host, Path: path.Clean(u.Path)}
	return &URL{
		address: o.Address, base: base,
		client: &http.Client{Transport: transport, CheckRedirect: checkRedirect},
	}, nil
}

// checkRedirect limits redirects, and repeats the original request at the new location, as etcd does.
// After 301, 302 and 303, net/http would turn a PUT into a GET without a body.
func checkRedirect(next *http.Request, via []*http.Request) (err error) {
	if len(via) > maxRedirects {
		return bootstrap.Refusef("discovery: bad discovery endpoint: it redirects more than %d times", maxRedirects)
	}
	if first := via[0]; first.Method != http.MethodGet {
		next.Method = first.Method
		next.ContentLength = first.ContentLength
		next.GetBody = first.GetBody
		next.Header.Set("Content-Type", first.Header.Get("Content-Type"))
		next.Body, err = first.GetBody()
	}
	return err
}

// withoutToken returns the URL for messages.
func (u *URL) withoutToken() string {
	dir, _ := path.Split(u.base.Path)
	return u.base.Scheme + "://" + u.base.Host + dir + hiddenToken
}

// Lookup implements bootstrap.Source.
func (u *URL) Lookup(ctx context.Context, self bootstrap.Self) (bootstrap.Answer, error) {
	if isSelf(u.address, self) {
		return bootstrap.Answer{}, bootstrap.Refusef("--discovery %s is this member itself, which serves no requests until its cluster has formed; run \"conclave discovery serve\", or specify a running cluster", u.withoutToken())
	}
	f := finder{client: u, flag: "--discovery", value: u.withoutToken(), tokens: equivalentURLs(u.address, u.base), mode: u.mode, local: isLocal(u.address)}
	return f.lookup(ctx, self)
}

// OnlyLook keeps lookups from registering this member. elsewhere means that this host will not
// be a member; otherwise there must be room for it.
func (u *URL) OnlyLook(elsewhere bool) { u.mode = lookupMode{readOnly: true, nonMember: elsewhere} }

// isSelf reports whether a registry's address is a client URL of this member.
func isSelf(address string, self bootstrap.Self) bool {
	return slices.ContainsFunc(self.ClientURLs, func(own string) bool { return sameHost(own, address) })
}

func sameHost(a, b string) bool {
	left, err1 := url.Parse(a)
	right, err2 := url.Parse(b)
	if err1 != nil || err2 != nil || left.Port() != right.Port() {
		return false
	}
	return left.Hostname() == right.Hostname() || (isLoopback(left.Hostname()) && isLoopback(right.Hostname()))
}

func isLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || (err == nil && ip.IsLoopback())
}

// isLocal reports whether only this host can use a registry's address, which is a URL or host:port. It resolves no
// name, because a host's own name often has a loopback address.
func isLocal(address string) bool {
	if strings.HasPrefix(address, "unix:") || strings.HasPrefix(address, "unixs:") {
		return true
	}
	if !strings.Contains(address, "://") {
		address = "//" + address
	}

	u, err := url.Parse(address)
	if err != nil {
		return false
	}
	host := strings.TrimSuffix(strings.ToLower(u.Hostname()), ".")
	return isLoopback(host) || net.ParseIP(host).IsUnspecified()
}

// Wait implements bootstrap.Waiter: it returns when another member registered.
func (u *URL) Wait(ctx context.Context) bool {
	var m message
	query := url.Values{"wait": {"true"}, "recursive": {"true"}, "waitIndex": {strconv.FormatUint(u.index+1, 10)}}
	return u.request(ctx, http.MethodGet, "", query, nil, &m) == nil && m.Node != nil
}

func (u *URL) size(ctx context.Context) (string, error) {
	var m message
	err := u.requestWithTimeout(ctx, http.MethodGet, "/"+sizeKey, nil, nil, &m)
	if isKeyError(err, codeNotFound) {
		return "", errNoSize
	}
	if err != nil {
		return "", err
	}
	if m.Node == nil {
		return "", u.badEndpointError("the response contains no key")
	}
	return strings.TrimSpace(m.Node.Value), nil
}

func (u *URL) members(ctx context.Context) ([]registration, error) {
	var m message
	if err := u.requestWithTimeout(ctx, http.MethodGet, "", nil, nil, &m); err != nil {
		return nil, err
	}
	if m.Node == nil || !m.Node.Dir {
		return nil, u.badEndpointError("the response is not a directory of members")
	}

	// Keys that start with an underscore, such as _config, are not members.
	nodes := slices.DeleteFunc(m.Node.Nodes, func(n *node) bool {
		return n == nil || strings.HasPrefix(base(n.Key), "_")
	})
	slices.SortStableFunc(nodes, func(a, b *node) int { return cmp.Compare(a.Created, b.Created) })

	list := make([]registration, 0, len(nodes))
	for _, n := range nodes {
		list = append(list, registration{id: base(n.Key), value: n.Value})
	}
	return list, nil
}

func base(key string) string { return key[strings.LastIndexByte(key, '/')+1:] }

func (u *URL) register(ctx context.Context, r registration) error {
	err := u.requestWithTimeout(ctx, http.MethodPut, "/"+r.id, url.Values{"prevExist": {"false"}}, url.Values{"value": {r.value}}, new(message))
	if isKeyError(err, codeExists) {
		return errRegistered
	}
	return err
}

func (u *URL) localAddr() net.Addr { return u.local }

// requestWithTimeout is request with requestTimeout.
func (u *URL) requestWithTimeout(ctx context.Context, method, path string, query, form url.Values, result *message) error {
	ctx, cancel := context.WithTimeoutCause(ctx, requestTimeout, fmt.Errorf("no response within %s", requestTimeout))
	defer cancel()
	err := u.request(ctx, method, path, query, form, result)
	if cause := context.Cause(ctx); cause != nil && err != nil {
		return cause
	}
	return err
}

// request sends a request for the key path below the token, and decodes the response. An error of the v2 API is a
// *keyError. A response that cannot be from a registry is ErrRefused; server and network errors are retryable.
func (u *URL) request(ctx context.Context, method, path string, query, form url.Values, result *message) error {
	address := u.base.String() + path
	if len(query) > 0 {
		address += "?" + query.Encode()
	}
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(info httptrace.GotConnInfo) { u.local = info.Conn.LocalAddr() },
	})
	req, err := http.NewRequestWithContext(ctx, method, address, strings.NewReader(form.Encode()))
	if err != nil {
		return u.badEndpointError(err.Error())
	}
	if form != nil {
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}

	resp, err := u.client.Do(req)
	if err != nil {
		if inner, ok := errors.AsType[*url.Error](err); ok { // unwrap it, so that the message does not repeat the URL
			err = inner.Err
		}
		return err
	}
	defer resp.Body.Close()

	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes+1))
	switch {
	case err != nil:
		return fmt.Errorf("read the response: %w", err)
	case len(body) > maxResponseBytes:
		return u.badEndpointError(fmt.Sprintf("the response is longer than %d bytes", maxResponseBytes))
	case resp.StatusCode >= http.StatusInternalServerError:
		return fmt.Errorf("the server returned %s", resp.Status)
	}

	if index, err := strconv.ParseUint(resp.Header.Get("X-Etcd-Index"), 10, 64); err == nil {
		u.index = index
	}
	if resp.StatusCode >= http.StatusBadRequest {
		keyErr := new(keyError)
		if json.Unmarshal(body, keyErr) != nil || keyErr.Code == 0 {
			if resp.StatusCode == http.StatusNotFound {
				return u.badEndpointError("the server returned " + resp.Status + " (a conclave member serves discovery only with --enable-discovery)")
			}
			return u.badEndpointError("the server returned " + resp.Status)
		}
		return keyErr
	}

	if len(body) == 0 {
		return errors.New("the response is empty") // a long poll timed out
	}
	if json.Unmarshal(body, result) != nil {
		return u.badEndpointError("the response is not valid JSON")
	}
	return nil
}

// badEndpointError returns etcd's error for an address that is not a registry.
func (u *URL) badEndpointError(reason string) error {
	return bootstrap.Refusef("discovery: bad discovery endpoint: %s; use the URL returned by the service's /new?size=3", reason)
}

func (e *keyError) Error() string {
	return fmt.Sprintf("the server returned %q (%.100q, code %d)", e.Message, e.Cause, e.Code)
}

func isKeyError(err error, code int) bool {
	var e *keyError
	return errors.As(err, &e) && e.Code == code
}
