package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// HealthyEndpoint returns the endpoint for work that needs only one member. A single endpoint is
// returned unchecked. Several are checked concurrently; the first healthy one is reported on Stderr
// and returned without waiting for the others.
func (o *Options) HealthyEndpoint(ctx context.Context) (string, error) {
	if len(o.Endpoints) == 1 {
		return o.Endpoints[0], nil
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	type result struct {
		endpoint string
		err      error
	}
	results := make(chan result, len(o.Endpoints))
	for _, ep := range o.Endpoints {
		go func() { results <- result{ep, o.At(ctx, ep, checkMember)} }()
	}

	var failed []string
	var authErr error
	noneHealthy := &UnreachableError{Hint: "to use one anyway, specify only that one in --endpoints"}
	for range o.Endpoints {
		res := <-results
		if res.err == nil {
			o.printf("Using %s, the first of %d endpoints to respond\n", res.endpoint, len(o.Endpoints))
			return res.endpoint, nil
		}

		if slices.ContainsFunc(authErrors, func(r error) bool { return errors.Is(res.err, r) }) {
			authErr = res.err
		}
		if u, ok := errors.AsType[*UnreachableError](res.err); ok {
			failed = append(failed, u.state)
			noneHealthy.Disconnected = noneHealthy.Disconnected || u.Disconnected
			continue
		}
		failed = append(failed, fmt.Sprintf("%s (%v)", res.endpoint, res.err))
	}

	if authErr != nil { // a member is reachable, so the credentials are the problem
		return "", authErr
	}
	slices.Sort(failed)
	noneHealthy.state = "no endpoint is healthy: " + strings.Join(failed, ", ")
	return "", noneHealthy
}

// authErrors mean that the client is not authenticated or not authorized.
var authErrors = []error{rpctypes.ErrPermissionDenied, rpctypes.ErrUserEmpty, rpctypes.ErrAuthFailed}

// checkMember fails if a member has no quorum or a CORRUPT alarm.
func checkMember(ctx context.Context, cl *clientv3.Client) error {
	if _, err := cl.Get(ctx, "health"); err != nil && !errors.Is(err, rpctypes.ErrPermissionDenied) {
		return err
	}

	resp, err := cl.AlarmList(ctx)
	if err != nil {
		return err
	}

	memberID := (*pb.AlarmResponse)(resp).GetHeader().GetMemberId()
	if slices.ContainsFunc(resp.Alarms, func(a *pb.AlarmMember) bool {
		return a.GetMemberID() == memberID && a.GetAlarm() == pb.AlarmType_CORRUPT
	}) {
		return errors.New("the CORRUPT alarm is active")
	}
	return nil
}

// MaxMetricsBytes bounds the response of /metrics.
const MaxMetricsBytes = 4 << 20

// Metrics returns the metrics of an endpoint, or nil.
func (o *Options) Metrics(ctx context.Context, endpoint string) []byte {
	cfg, err := o.Config([]string{endpoint})
	if err != nil {
		return nil
	}

	scheme := "http://"
	if cfg.TLS != nil {
		scheme = "https://"
	}
	if !strings.Contains(endpoint, "://") {
		endpoint = scheme + endpoint
	}

	transport := &http.Transport{TLSClientConfig: cfg.TLS, DialContext: o.Dial}
	defer transport.CloseIdleConnections()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, endpoint+"/metrics", nil)
	if err != nil {
		return nil
	}
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return nil
	}
	defer resp.Body.Close() //nolint:errcheck // read-only

	text, err := io.ReadAll(io.LimitReader(resp.Body, MaxMetricsBytes))
	if err != nil || resp.StatusCode != http.StatusOK {
		return nil
	}
	return text
}
