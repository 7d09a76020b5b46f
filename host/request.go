package host

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/member/autopilot"
	"github.com/conclave-kv/conclave/pki/certificate"
)

const (
	maxRequestBytes = 16 << 10
	// queryTimeout is the default of Client.Timeout.
	queryTimeout = 2 * time.Second
)

// Request is the body of a POST to StatusPath. The response is a start.Answer.
type Request struct {
	// Member is the sender's current or former member ID, or 0 for a host without data.
	// Incarnation is the incarnation ID of that member's cluster.
	Member      uint64 `json:"member,omitempty"`
	Incarnation string `json:"incarnation,omitempty"`
	// Starts lists the sender's recent start IDs. A member sends it when it starts at a new address, so that
	// the original member can detect a cloned data directory.
	Starts string `json:"starts,omitempty"`
	// Committed is set by a host whose member was rolled back. It asks for start.Answer.Leader.
	Committed *start.Commit `json:"committed,omitempty"`
	// Join is set if the sender asks autopilot to add it.
	Join *Join `json:"join,omitempty"`
	// Changed says that the sender, a host without data, has a new status. Another such host then asks for it at once.
	Changed bool `json:"changed,omitempty"`
}

// Join describes a host that asks to be added.
type Join struct {
	Name     string   `json:"name"`
	PeerURLs []string `json:"peer_urls"`
	Zone     string   `json:"zone,omitempty"`
	// HostKey is the host's public key, if it has one.
	HostKey string `json:"host_key,omitempty"`
	// Refused is the member ID under which the cluster rejected this host's last start, or 0.
	Refused uint64 `json:"refused,omitempty"`
	// Level is the highest feature level that it supports.
	Level uint32 `json:"level,omitempty"`
}

// CheckLevel returns an error if the host could not apply the log of a cluster at the given feature level.
func (j Join) CheckLevel(level uint32) error {
	if j.Level < level {
		return fmt.Errorf("its version does not support feature level %d; upgrade conclave on this host", level)
	}
	return nil
}

// Host validates the request, and returns it for autopilot.
func (j Join) Host() (autopilot.Host, error) {
	urls, err := bootstrap.ParseURLs("peer URLs", j.PeerURLs)
	if err == nil && (!config.AllSecure(urls) || !config.ValidZone().MatchString(j.Zone)) {
		err = errors.New("the peer URLs must use TLS, and the zone must be valid for --zone")
	}
	return autopilot.Host{Name: j.Name, PeerURLs: urls, Zone: j.Zone, Refused: j.Refused}, errors.Join(err, bootstrap.CheckName(j.Name))
}

// ReadRequest parses a Request. If it returns false, it has responded with an error.
func ReadRequest(w http.ResponseWriter, r *http.Request) (req Request, ok bool) {
	if r.Method != http.MethodPost {
		w.Header().Set("Allow", http.MethodPost)
		http.Error(w, "Method Not Allowed", http.StatusMethodNotAllowed)
		return req, false
	}
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequestBytes)).Decode(&req); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return req, false
	}
	return req, true
}

// WriteAnswer responds to a Request.
func WriteAnswer(w http.ResponseWriter, a start.Answer) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(a) // the sender retries if the write fails
}

// Query requests the cluster membership of the host at a peer URL. If the request fails, the result says how.
func (c *Client) Query(ctx context.Context, peerURL string, req Request) start.Peer {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()

	var connected, handshakeRejected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		TLSHandshakeStart: func() { connected.Store(true) },
		TLSHandshakeDone: func(_ tls.ConnectionState, err error) {
			transportFailed := errors.As(err, new(net.Error)) || errors.Is(err, io.EOF) || errors.As(err, new(tls.RecordHeaderError))
			handshakeRejected.Store(err != nil && !transportFailed)
		},
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) },
	})

	p := start.Peer{URL: peerURL, Reach: start.Responding}
	reply, err := c.query(ctx, &p, req)
	p.Recovered = recoveredFrom(reply.Header)
	p.Directory = reply.Header.Get(InstanceHeader)
	if err == nil {
		return p
	}

	if request, ok := errors.AsType[*url.Error](err); ok {
		err = request.Err // messages name the peer URL themselves
	}
	p.Failure = config.SocketCause(err).Error()
	op, _ := errors.AsType[*net.OpError](err)
	receivedTLSAlert := op != nil && op.Op == "remote error"
	switch {
	case reply.Code == http.StatusForbidden, receivedTLSAlert, handshakeRejected.Load() && ctx.Err() == nil:
		p.Reach = start.TLSRejected
		p.Foreign = errors.Is(err, certificate.ErrForeign)
	case connected.Load():
		p.Reach = start.Unresponsive
	case errors.As(err, new(*dnssrv.LookupError)):
		p.Reach = start.Unresolved
		p.DNSFails = errors.Is(err, dnssrv.ErrUnavailable)
	case errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, syscall.ENOENT): // ENOENT is for socket files
		p.Reach = start.ConnRefused
	default:
		p.Reach = start.Unreachable
	}
	return p
}

// query stores the peer's status in p, and returns the last HTTP response.
func (c *Client) query(ctx context.Context, p *start.Peer, req Request) (Reply, error) {
	body, err := json.Marshal(req)
	if err != nil {
		return Reply{}, err
	}
	reply, err := c.send(ctx, http.MethodPost, p.URL, StatusPath, bytes.NewReader(body), maxReplyBytes)
	if err != nil {
		return reply, err
	}
	decoded := reply.Code == http.StatusOK && json.Unmarshal(reply.Body, &p.Answer) == nil
	if decoded && p.Phase != "" {
		return reply, nil
	}

	// Fall back to /members: etcd does not serve StatusPath.
	p.Answer = start.Answer{}
	if reply, err = c.Get(ctx, p.URL, "/members"); err != nil {
		return reply, err
	}
	if p.ClusterID, err = strconv.ParseUint(reply.Header.Get(ClusterIDHeader), 16, 64); err != nil || reply.Code == http.StatusForbidden {
		return reply, fmt.Errorf("%s: %.300q", reply.Status, reply.text())
	}
	running, _ := reply.Members() // without a list, it is still evidence of a cluster
	p.Status = formation.Status{Phase: formation.Member, Ticket: formation.Ticket{Name: "a member", PeerURLs: []string{p.URL}}}
	p.Incarnation = reply.Header.Get(IncarnationHeader)
	p.Members = running.Members
	p.HasRun = reply.Header.Get(RetryHeader) != ""
	p.Founding = !running.Served && !p.HasRun && p.Incarnation == ""
	return reply, nil
}
