package proxy

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"os"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/keepalive"
)

// endpointRecord is the registration of a proxy, in the format of etcd's endpoint manager.
type endpointRecord struct {
	Op       int    `json:"Op"`
	Addr     string `json:"Addr"`
	Metadata any    `json:"Metadata"` // etcd stores the string {"name":HOST}
}

// register keeps the proxy's address under ResolverPrefix until ctx is done.
func (p *grpcProxy) register(ctx context.Context) {
	cl, err := p.Cluster.Connect()
	if err != nil {
		p.Log.Error().Err(err).Msg("failed to register the proxy")
		return
	}
	defer cl.Close()

	host, _ := os.Hostname()
	name, _ := json.Marshal(map[string]string{"name": host}) // encoding strings cannot fail
	value, _ := json.Marshal(endpointRecord{Addr: p.AdvertiseURL, Metadata: string(name)})
	r := &keepalive.Registration{
		Options: keepalive.Options{Client: cl, TTL: p.ResolverTTL, Timeout: p.Cluster.CommandTimeout},
		Key:     p.ResolverPrefix + "/" + p.AdvertiseURL, Value: string(value), Replace: true, Stderr: cmp.Or(p.Cluster.Stderr, io.Discard),
	}

	if !r.RegisterWithRetry(ctx) {
		return
	}
	p.Log.Info().Str("key", r.Key).Msg("registered the proxy")
	r.Maintain(ctx)
	if !r.Lease().IsLost() {
		_ = r.Lease().Release() // otherwise it expires
	}
}

// listMembers responds to MemberList with the proxies. Otherwise a client that syncs its endpoints
// would bypass them.
func (p *grpcProxy) listMembers(in grpc.ServerStream) error {
	var req client.RawMessage
	if err := in.RecvMsg(&req); err != nil {
		return err
	}
	var r pb.MemberListRequest
	if err := proto.Unmarshal(req.Data, &r); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(p.outgoingContext(in.Context()), connectTimeout)
	defer cancel()
	resp, err := pb.NewClusterClient(p.members.ActiveConnection()).MemberList(ctx, &r, grpc.WaitForReady(true))
	if err != nil {
		return err
	}

	resp.Members = p.proxies(ctx)
	var m client.RawMessage
	if err := m.Encode(resp); err != nil {
		return err
	}
	return in.SendMsg(&m)
}

// proxies returns the registered proxies, or else this one.
func (p *grpcProxy) proxies(ctx context.Context) (all []*pb.Member) {
	if prefix := p.ResolverPrefix; prefix != "" {
		end := clientv3.GetPrefixRangeEnd(prefix + "/")
		found, err := pb.NewKVClient(p.members.ActiveConnection()).Range(ctx, &pb.RangeRequest{Key: []byte(prefix + "/"), RangeEnd: []byte(end)})
		for _, kv := range found.GetKvs() {
			var r endpointRecord
			if err != nil || json.Unmarshal(kv.Value, &r) != nil || r.Addr == "" {
				continue
			}

			var meta struct{ Name string }
			text, _ := r.Metadata.(string)
			_ = json.Unmarshal([]byte(text), &meta) // other metadata has no name
			all = append(all, &pb.Member{Name: meta.Name, ClientURLs: []string{r.Addr}})
		}
	}

	if len(all) == 0 {
		host, _ := os.Hostname()
		all = []*pb.Member{{Name: host, ClientURLs: strings.Split(p.AdvertiseURL, ",")}}
	}
	return all
}
