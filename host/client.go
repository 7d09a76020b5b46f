package host

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/dnswait"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
)

const (
	// RequestTimeout bounds a request to a peer port.
	RequestTimeout = 10 * time.Second
	// ProbeTimeout bounds requests to members that may be lost.
	ProbeTimeout = 5 * time.Second
	// ReportTimeout bounds the requests of the doctor and the console to one peer URL. It is the result of
	// ReportTimeoutAt for a round-trip time of 300 ms.
	ReportTimeout = 2500 * time.Millisecond
	// MinReportTimeout is the result of ReportTimeoutAt for a fast link.
	MinReportTimeout = time.Second
	// MaxParallelRequests bounds the number of URLs that the doctor and the console query at the same time.
	MaxParallelRequests = 16
	// MaxErrorBytes bounds the displayed part of an error response.
	MaxErrorBytes = 1 << 10
	maxReplyBytes = 1 << 20
	// downloadTimeout bounds Download.
	downloadTimeout = 2 * time.Minute
)

// ReportTimeoutAt returns how long to wait for a report over a link with a known round-trip time. So a dead member
// delays a status no longer than its link requires.
func ReportTimeoutAt(roundTrip time.Duration) time.Duration {
	const roundTrips = 5 // TCP, two for TLS 1.2, and two requests

	timeout := MinReportTimeout + roundTrips*roundTrip
	return min(timeout.Truncate(100*time.Millisecond), ReportTimeout)
}

// Paths on the peer port, besides etcd's /members and /version.
const (
	ReportPath  = "/conclave/report"  // a member's report about itself
	HistoryPath = "/conclave/history" // its load in the last minutes
	RestorePath = "/conclave/restore" // its part in a restore with --restore-from
	StatusPath  = "/conclave/host"    // whether a host belongs to a cluster: a start.Answer
	MetricsPath = "/metrics"

	RestoreAccessPath = "/conclave/restore/access" // the users and revocations in its old data, during a restore
	TakeoverPath      = "/conclave/takeover"       // its part in a takeover from etcd: a takeover.Report
)

// Headers in responses of the peer port.
const (
	ClusterIDHeader     = "X-Etcd-Cluster-ID"
	InstanceHeader      = "X-Conclave-Instance" // identifies the data directory
	IncarnationHeader   = "X-Conclave-Incarnation"
	RecoveredFromHeader = "X-Conclave-Recovered-From" // the former clusters of a recovered member
	RecoveredAtHeader   = "X-Conclave-Recovered-At"
	// RetryHeader is sent only by a member that has run before: a cluster exists, and the member
	// will soon be able to list it.
	RetryHeader = "Retry-After"
)

// Client makes requests to the peer ports of other hosts. It needs no running member.
type Client struct {
	// Timeout bounds Query.
	Timeout   time.Duration
	http      *http.Client
	transport *http.Transport // the transport of the http field
	onlyTLS   bool            // http URLs are read as https: see Host.OldPeersClosed
}

// Client returns a client that presents the certificate of the plan's member. With the cluster secret
// and an empty data directory, that is an admission certificate.
func (h *Host) Client(plan bootstrap.Plan) (*Client, error) {
	settings, err := h.PeerTLS(plan)
	if err != nil {
		return nil, err
	}
	return h.ClientWith(QueryTLS(settings)), nil
}

// QueryTLS returns the client settings for asking what runs at an address, or nil for plaintext. They also
// accept the admission certificate of a host without data, which a stopped member otherwise refuses.
func QueryTLS(settings pki.Settings) *tls.Config {
	if settings == nil {
		return nil
	}
	c := settings.PeerClient(0)
	if c == nil || c.VerifyConnection == nil {
		return c
	}

	verify := c.VerifyConnection
	c = c.Clone()
	c.VerifyConnection = func(cs tls.ConnectionState) error {
		if err := verify(cs); !errors.Is(err, certificate.ErrNotMember) {
			return err
		}
		return nil
	}
	return c
}

// ClientWith returns a client with the given TLS settings, which are nil for plaintext.
func (h *Host) ClientWith(tlsConfig *tls.Config) *Client {
	transport := &http.Transport{DialContext: h.Dialer(), TLSHandshakeTimeout: RequestTimeout, ResponseHeaderTimeout: RequestTimeout, MaxResponseHeaderBytes: 64 << 10}
	if tlsConfig != nil {
		transport.TLSClientConfig = tlsConfig.Clone()
		transport.TLSClientConfig.NextProtos = append([]string{"http/1.1"}, tlsConfig.NextProtos...)
	}
	transport.TLSNextProto = map[string]func(string, *tls.Conn) http.RoundTripper{} // no HTTP/2

	return &Client{Timeout: queryTimeout, transport: transport, onlyTLS: tlsConfig != nil && h.OldPeersClosed(), http: &http.Client{
		Transport: transport, Timeout: RequestTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// Reroute makes the client connect to addr for URLs with the host:port named. TLS still verifies the URL.
// Call it before the first request.
func (c *Client) Reroute(named, addr string) {
	dial := c.transport.DialContext
	c.transport.DialContext = func(ctx context.Context, network, to string) (net.Conn, error) {
		if to == named {
			to = addr
		}
		return dial(ctx, network, to)
	}
}

// Close closes the idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Probe returns nil if a peer URL accepts connections.
func (h *Host) Probe(ctx context.Context, peerURL string) error {
	u, err := url.Parse(peerURL)
	if err != nil {
		return err
	}
	network, addr := "tcp", u.Host
	if config.IsSocket(*u) {
		network, addr = "unix", config.SocketPath(*u)
	}

	conn, err := h.Dialer()(ctx, network, addr)
	if err == nil {
		_ = conn.Close()
	}
	return err
}

// ListedMember is a member in the list at the peer port, in etcd's format.
type ListedMember struct {
	ID         uint64   `json:"id"`
	PeerURLs   []string `json:"peerURLs"`
	IsLearner  bool     `json:"isLearner,omitempty"`
	Name       string   `json:"name,omitempty"`
	ClientURLs []string `json:"clientURLs,omitempty"`
}

// Reply is a response of a peer port.
type Reply struct {
	Code   int
	Status string // includes the code
	Header http.Header
	TLS    *tls.ConnectionState // nil: plaintext
	Body   []byte
}

// Get requests a path at a peer URL.
func (c *Client) Get(ctx context.Context, peerURL, path string) (Reply, error) {
	return c.send(ctx, http.MethodGet, peerURL, path, nil, maxReplyBytes)
}

// Download requests a file of a known size.
func (c *Client) Download(ctx context.Context, peerURL, path string, size int64) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, downloadTimeout)
	defer cancel()

	reply, err := c.send(ctx, http.MethodGet, peerURL, path, nil, size)
	if err == nil && reply.Code != http.StatusOK {
		err = errors.New("it responds with " + reply.Status)
	}
	return reply.Body, err
}

// Post sends a body to a path at a URL.
func (c *Client) Post(ctx context.Context, baseURL, path, body string) (Reply, error) {
	return c.send(ctx, http.MethodPost, baseURL, path, strings.NewReader(body), maxReplyBytes)
}

func (c *Client) send(ctx context.Context, method, peerURL, path string, content io.Reader, limit int64) (Reply, error) {
	if c.onlyTLS {
		peerURL = config.SecureURL(peerURL)
	}
	client, peerURL := overSocket(c.http, peerURL)

	var lookup dnswait.Lookup
	req, err := http.NewRequestWithContext(lookup.Watch(ctx), method, peerURL+path, content)
	if err != nil {
		return Reply{}, err
	}

	resp, err := client.Do(req)
	// If the deadline passed during name resolution, report the DNS failure instead of a bare timeout.
	if unresolved := lookup.Err(); unresolved != nil && errors.Is(err, context.DeadlineExceeded) {
		return Reply{}, &net.OpError{Op: "dial", Net: "tcp", Err: unresolved}
	}
	if err != nil {
		return Reply{}, err
	}
	defer resp.Body.Close() //nolint:errcheck // read to its end below, or given up

	body, err := io.ReadAll(io.LimitReader(resp.Body, limit))
	return Reply{Code: resp.StatusCode, Status: resp.Status, Header: resp.Header, TLS: resp.TLS, Body: body}, err
}

// Report requests a member's report about itself.
func (c *Client) Report(ctx context.Context, peerURL string) (report doctor.Member, err error) {
	switch reply, err := c.Get(ctx, peerURL, ReportPath); {
	case err != nil:
		return report, config.SocketCause(err)
	case reply.Code != http.StatusOK:
		return report, errors.New(cmp.Or(reply.text(), reply.Status))
	case json.Unmarshal(reply.Body, &report) != nil || report.Raft == nil:
		return doctor.Member{}, errors.New("its response is not a status report")
	}
	return report, nil
}

// text returns the beginning of the body, for an error.
func (r Reply) text() string {
	return strings.TrimSpace(string(r.Body[:min(len(r.Body), MaxErrorBytes)]))
}

// Members parses the response to /members.
func (r Reply) Members() (bootstrap.Running, error) {
	var none, running bootstrap.Running
	if r.Code != http.StatusOK {
		return none, fmt.Errorf("%s: %s", r.Status, strings.TrimSpace(string(r.Body[:min(len(r.Body), 200)])))
	}

	var list []ListedMember
	if err := json.Unmarshal(r.Body, &list); err != nil {
		return none, fmt.Errorf("the response is not a member list: %w", err)
	}
	var err error
	if running.ClusterID, err = strconv.ParseUint(r.Header.Get(ClusterIDHeader), 16, 64); err != nil || len(list) == 0 {
		return none, fmt.Errorf("the response has no cluster ID or no members (%s %q)", ClusterIDHeader, r.Header.Get(ClusterIDHeader))
	}

	running.Recovered = recoveredFrom(r.Header)
	for _, m := range list {
		running.Members = append(running.Members, bootstrap.Member{ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs})
		running.Served = running.Served || len(m.ClientURLs) > 0
	}
	return running, nil
}

// recoveredFrom reads the headers of a recovered member.
func recoveredFrom(h http.Header) (r bootstrap.Recovered) {
	for id := range strings.SplitSeq(h.Get(RecoveredFromHeader), ",") {
		if n, err := strconv.ParseUint(id, 16, 64); err == nil {
			r.From = append(r.From, n)
			r.At = h.Get(RecoveredAtHeader)
		}
	}
	return r
}

// overSocket makes a client connect to a member's socket file, if the URL names one. As in
// etcd, TLS then expects the name before the colon in the member's certificate.
func overSocket(client *http.Client, peerURL string) (*http.Client, string) {
	u, err := url.Parse(peerURL)
	base, ok := client.Transport.(*http.Transport)
	if err != nil || !config.IsSocket(*u) || !ok {
		return client, peerURL
	}

	transport := base.Clone()
	socketClient := *client
	transport.DisableKeepAlives = true // its connections lead only to this file
	transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
		return base.DialContext(ctx, "unix", config.SocketPath(*u))
	}
	socketClient.Transport = transport
	return &socketClient, strings.Replace(u.Scheme, "unix", "http", 1) + "://" + cmp.Or(u.Hostname(), "localhost")
}
