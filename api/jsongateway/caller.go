package jsongateway

import (
	"context"
	"net/http"
	"strconv"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/api/admission"
)

// ticketKey is the metadata that identifies the caller of a call from the gateway. It has no meaning
// on other connections, and HTTP clients cannot set it (metadataOf).
const ticketKey = "conclave-caller"

// errUnknownCaller cannot happen while only the gateway uses its connection.
var errUnknownCaller = status.Error(codes.Internal, "api: a call through the gateway without its caller")

// authInfo marks the gateway's connection.
type authInfo struct {
	credentials.CommonAuthInfo
	callers *callers
}

func (authInfo) AuthType() string { return "gateway" }

// callers has the caller of each running HTTP request. It uses the state of the client's own
// connection, so there is nothing to forge.
type callers struct {
	mu   sync.Mutex
	last uint64
	open map[string]*Caller // by ticket
}

// Caller is the client of one HTTP request.
type Caller struct {
	UserRequired bool // see RequireUser
	peer         *peer.Peer
	call         *admission.Call

	mu        sync.Mutex
	finished  bool
	callbacks []func()
	unwritten []messageCallback // in the order of their messages
}

type callerKey struct{}

type userRequiredKey struct{}

// RequireUser marks a request whose caller must be a user, even while authentication is disabled.
func RequireUser(r *http.Request) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), userRequiredKey{}, true))
}

// CallerOf returns the caller of a JSON call, or nil for a gRPC call.
func CallerOf(ctx context.Context) *Caller {
	c, _ := ctx.Value(callerKey{}).(*Caller)
	return c
}

// AfterResponse calls fn once the HTTP response is written, or the client has disconnected.
func (c *Caller) AfterResponse(fn func()) {
	c.mu.Lock()
	finished := c.finished
	if !finished {
		c.callbacks = append(c.callbacks, fn)
	}
	c.mu.Unlock()
	if finished {
		fn()
	}
}

// finish calls the functions that AfterResponse has collected.
func (c *Caller) finish() {
	c.mu.Lock()
	c.finished = true
	c.mu.Unlock()
	for _, fn := range c.callbacks {
		fn()
	}
}

func newCallers() *callers { return &callers{open: make(map[string]*Caller)} }

// register gives the caller of r a ticket. The ticket is valid until finish is called.
func (c *callers) register(r *http.Request) (ticket string, finish func()) {
	ctx := r.Context()
	caller := &Caller{peer: admission.PeerOf(r), call: admission.CallOf(ctx), UserRequired: ctx.Value(userRequiredKey{}) != nil}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.last++
	ticket = strconv.FormatUint(c.last, 10)
	c.open[ticket] = caller
	return ticket, func() {
		c.mu.Lock()
		delete(c.open, ticket)
		c.mu.Unlock()
		caller.finish()
	}
}

// Identify returns ctx with the peer that made a call: the HTTP client if the call came from the
// gateway, otherwise the client of the connection.
func Identify(ctx context.Context) (context.Context, error) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return ctx, nil
	}
	info, ok := p.AuthInfo.(authInfo)
	if !ok {
		return ctx, nil
	}

	tickets := metadata.ValueFromIncomingContext(ctx, ticketKey)
	if len(tickets) != 1 {
		return ctx, errUnknownCaller
	}
	caller := info.callers.find(tickets[0])
	if caller == nil {
		return ctx, errUnknownCaller
	}
	return context.WithValue(peer.NewContext(ctx, caller.peer), callerKey{}, caller), nil
}

func (c *callers) find(ticket string) *Caller {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.open[ticket]
}
