package follow

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

const (
	// clientVersion is the client version under which the source counts our requests. Other
	// clients send the version of their API.
	clientVersion = "conclave-follow"
	// clientSampleTime is how long the source's request counters are observed.
	clientSampleTime = 3 * time.Second
	// watchStreamsMetric counts the open watch streams of a member.
	watchStreamsMetric = "etcd_debugging_mvcc_watch_stream_total"
)

// tagRequests makes the source count our requests separately from those of other clients.
func tagRequests() []grpc.DialOption {
	tag := func(ctx context.Context) context.Context {
		md, _ := metadata.FromOutgoingContext(ctx)
		md = md.Copy()
		md.Set(rpctypes.MetadataClientAPIVersionKey, clientVersion)
		return metadata.NewOutgoingContext(ctx, md)
	}
	return []grpc.DialOption{
		grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			return invoke(tag(ctx), method, req, reply, cc, opts...)
		}),
		grpc.WithChainStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			return open(tag(ctx), desc, cc, method, opts...)
		}),
	}
}

// clientStats are a source member's metrics about its clients.
type clientStats struct {
	requests map[string]float64 // by API version, without ours
	watches  float64            // open watch streams
}

// checkOtherClients fails if the source has other clients: ones that send a request within
// clientSampleTime, or that watch. Only the running replicator's watch stream may remain.
func (r *replicator) checkOtherClients(ctx context.Context) error {
	r.progress.printf("Checking for other clients of %s", &r.from)
	endpoints, err := r.sourceMembers(ctx)
	if err != nil {
		return err
	}

	before, err := r.fetchClientStats(ctx, endpoints)
	if err != nil {
		return err
	}
	if !wait.For(ctx, clientSampleTime) {
		return ctx.Err()
	}
	after, err := r.fetchClientStats(ctx, endpoints)
	if err != nil {
		return err
	}

	var others []string
	watches := 0
	for _, ep := range endpoints {
		for _, version := range slices.Sorted(maps.Keys(after[ep].requests)) {
			if n := after[ep].requests[version] - before[ep].requests[version]; n > 0 {
				others = append(others, fmt.Sprintf("%s received %.0f requests from clients with API version %s in %v", ep, n, version, clientSampleTime))
			}
		}
		watches += int(after[ep].watches)
	}
	if watches > 1 {
		others = append(others, fmt.Sprintf("open watch streams, not counting that of \"conclave follow\": %d", watches-1))
	}

	if len(others) == 0 {
		return nil
	}
	return problem.New("source-has-clients", "the source has other clients, which the cutover would leave behind: %s", strings.Join(others, "; ")).With(
		problem.Do("find them on the source's hosts").RunOnHost("ss", "-tn", "state", "established", "( "+sourcePorts(endpoints)+" )"),
		problem.Then("move them to the new cluster, or pass --force"))
}

// sourcePorts returns a filter for ss that matches the ports of endpoints.
func sourcePorts(endpoints []string) string {
	var ports []string
	for _, ep := range endpoints {
		if u, err := url.Parse(ep); err == nil && u.Port() != "" {
			ports = append(ports, "sport = :"+u.Port())
		}
	}
	slices.Sort(ports)
	return strings.Join(slices.Compact(ports), " or ")
}

// sourceMembers returns one client URL for each member of the source.
func (r *replicator) sourceMembers(ctx context.Context) (endpoints []string, err error) {
	ctx, cancel := r.withTimeout(ctx)
	defer cancel()
	list, err := r.source.MemberList(ctx)
	if err != nil {
		return nil, r.sourceError(err)
	}
	for _, m := range list.Members {
		if len(m.ClientURLs) > 0 {
			endpoints = append(endpoints, m.ClientURLs[0])
		}
	}
	return endpoints, nil
}

func (r *replicator) fetchClientStats(ctx context.Context, endpoints []string) (map[string]clientStats, error) {
	ctx, cancel := r.withTimeout(ctx)
	defer cancel()
	all := make(map[string]clientStats)
	for _, ep := range endpoints {
		text := string(r.from.Metrics(ctx, ep))
		if !strings.Contains(text, watchStreamsMetric) {
			return nil, fmt.Errorf("cannot read %s/metrics to check for other clients of the source: make sure that none is left, then pass --force", ep)
		}
		all[ep] = parseClientStats(text)
	}
	return all, nil
}

func parseClientStats(text string) clientStats {
	stats := clientStats{requests: make(map[string]float64)}
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		n, err := strconv.ParseFloat(value, 64)
		if err != nil {
			continue
		}

		if labels, ok := strings.CutPrefix(name, "etcd_server_client_requests_total{"); ok {
			_, version, _ := strings.Cut(labels, `client_api_version="`)
			if version, _, _ = strings.Cut(version, `"`); version != clientVersion {
				stats.requests[version] += n
			}
		}
		if name == watchStreamsMetric {
			stats.watches = n
		}
	}
	return stats
}
