package jsongateway

import (
	"net/http"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestIdentify_withoutTicket(t *testing.T) {
	c := newCallers()
	link := &peer.Peer{AuthInfo: authInfo{callers: c}}
	ticket, leave := c.register(&http.Request{RemoteAddr: "10.0.0.1:1"})
	ok := metadata.Pairs(ticketKey, ticket)

	for name, md := range map[string]metadata.MD{
		"none": nil, "unknown": metadata.Pairs(ticketKey, "99"), "two": metadata.Join(ok, metadata.Pairs(ticketKey, "99")),
	} {
		_, err := Identify(metadata.NewIncomingContext(peer.NewContext(t.Context(), link), md))
		if status.Code(err) != codes.Internal {
			t.Errorf("%s: %v", name, err)
		}
	}

	ctx, err := Identify(metadata.NewIncomingContext(peer.NewContext(t.Context(), link), ok))
	testkit.Must(t, err)
	if p, _ := peer.FromContext(ctx); p.Addr.String() != "10.0.0.1:1" {
		t.Errorf("the caller is %v", p)
	}

	leave()
	if _, err := Identify(metadata.NewIncomingContext(peer.NewContext(t.Context(), link), ok)); err == nil {
		t.Error("the ticket is still valid after its request has finished")
	}
}
