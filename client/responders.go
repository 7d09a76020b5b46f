package client

import (
	"context"
	"fmt"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// Responders notices when the client URLs of two members reach the same one. A command that visits all members has
// then missed one, which may be down.
type Responders struct {
	members []*pb.Member
	warn    func(string)

	mu      sync.Mutex
	reached map[string]uint64 // the member that has responded at each endpoint
}

// NewResponders returns the Responders for a member list.
func NewResponders(members []*pb.Member, warn func(string)) *Responders {
	return &Responders{members: members, warn: warn, reached: map[string]uint64{}}
}

func (r *Responders) observe(endpoint string) grpc.DialOption {
	return grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		err := invoke(ctx, method, req, reply, cc, opts...)
		if resp, ok := reply.(interface{ GetHeader() *pb.ResponseHeader }); ok && err == nil {
			r.record(endpoint, resp.GetHeader().GetMemberId())
		}
		return err
	})
}

func (r *Responders) record(endpoint string, id uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if id == 0 || r.reached[endpoint] == id {
		return
	}
	r.reached[endpoint] = id

	for other, otherID := range r.reached {
		if otherID == id && !r.ofOneMember(endpoint, other) {
			first, second := min(endpoint, other), max(endpoint, other)
			r.warn(fmt.Sprintf("%s and %s both reach member %x, so another member may not have been reached: "+
				"give each member its own --advertise-client-urls", first, second, id))
			return
		}
	}
}

// ofOneMember reports whether a member advertises both URLs.
func (r *Responders) ofOneMember(a, b string) bool {
	return a == b || slices.ContainsFunc(r.members, func(m *pb.Member) bool {
		return slices.Contains(m.GetClientURLs(), a) && slices.Contains(m.GetClientURLs(), b)
	})
}
