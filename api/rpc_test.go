package api

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/member"
)

// dialPlain connects without TLS and without etcd's client.
func (f *fixture) dialPlain(t *testing.T) *grpc.ClientConn {
	t.Helper()
	return f.dialGRPC(t, insecure.NewCredentials())
}

// wantStatus fails the test unless err has the code and contains the text.
func wantStatus(t *testing.T, what string, err error, code codes.Code, text string) {
	t.Helper()
	if s := status.Convert(err); s.Code() != code || !strings.Contains(s.Message(), text) {
		t.Errorf("%s: got %s %q, want %s %q", what, s.Code(), s.Message(), code, text)
	}
}

func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func TestKV_validatesBeforeBackend(t *testing.T) {
	f := start(t, "http", func(o *Options) { o.MaxRequestBytes = 1 << 10 })
	f.backend.maxPutBytes.Store(1 << 10)
	c := pb.NewKVClient(f.dialPlain(t))
	ctx := testContext(t)

	_, err := c.Put(ctx, &pb.PutRequest{})
	wantStatus(t, "put", err, codes.InvalidArgument, "etcdserver: key is not provided")
	_, err = c.Range(ctx, &pb.RangeRequest{Key: []byte("k"), SortOrder: 9})
	wantStatus(t, "range", err, codes.InvalidArgument, "etcdserver: invalid sort option")
	_, err = c.DeleteRange(ctx, &pb.DeleteRangeRequest{})
	wantStatus(t, "delete", err, codes.InvalidArgument, "etcdserver: key is not provided")
	_, err = c.Txn(ctx, &pb.TxnRequest{Success: ops(opPut("a"), opPut("a"))})
	wantStatus(t, "txn", err, codes.InvalidArgument, "etcdserver: duplicate key given in txn request")

	_, err = c.Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 2<<10)})
	wantStatus(t, "large put", err, codes.InvalidArgument, "etcdserver: request is too large")
	_, err = c.Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 1<<20)})
	wantStatus(t, "huge put", err, codes.ResourceExhausted, "grpc: received message larger than max")

	_, err = c.Range(ctx, &pb.RangeRequest{Key: []byte("k"), Revision: 99})
	wantStatus(t, "future", err, codes.OutOfRange, "etcdserver: mvcc: required revision is a future revision")
	_, err = c.Compact(ctx, &pb.CompactionRequest{Revision: 99})
	wantStatus(t, "compact", err, codes.OutOfRange, "etcdserver: mvcc: required revision is a future revision")

	if f.backend.rev != 1 {
		t.Errorf("a refused request reached the backend: revision %d", f.backend.rev)
	}
}

// Every served method has an authorization rule. Reflection is not served.
func TestServices_haveRules(t *testing.T) {
	f := start(t, "http", nil)
	methods := 0
	for service, info := range f.grpc.GetServiceInfo() {
		if strings.Contains(service, "reflection") {
			t.Errorf("%s is served", service)
		}
		for _, m := range info.Methods {
			methods++
			if full := "/" + service + "/" + m.Name; !auth.HasRule(full) {
				t.Errorf("%s has no rule in package auth", full)
			}
		}
	}
	if methods < 40 {
		t.Errorf("only %d methods are served", methods)
	}
}

func TestMaintenance_alarmsByType(t *testing.T) {
	f := start(t, "http", nil)
	f.backend.raiseAlarms(pb.AlarmType_NOSPACE, pb.AlarmType_CORRUPT)
	c := pb.NewMaintenanceClient(f.dialPlain(t))

	for kind, n := range map[pb.AlarmType]int{pb.AlarmType_NONE: 2, pb.AlarmType_CORRUPT: 1} {
		resp, err := c.Alarm(testContext(t), &pb.AlarmRequest{Alarm: kind, MemberID: 99})
		must(t, err)
		if len(resp.Alarms) != n || resp.Header.GetMemberId() != 7 {
			t.Errorf("%s: %v", kind, resp)
		}
	}

	_, err := c.Alarm(testContext(t), &pb.AlarmRequest{Action: 3, Alarm: pb.AlarmType_CORRUPT})
	wantStatus(t, "action", err, codes.InvalidArgument, "etcdserver: unknown alarm action 3")
	_, err = c.Alarm(testContext(t), &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: 9})
	wantStatus(t, "type", err, codes.InvalidArgument, "etcdserver: unknown alarm type 9")
	if n := len(f.backend.alarms); n != 2 {
		t.Errorf("%d alarms after requests that were refused", n)
	}

	st, err := c.Status(testContext(t), &pb.StatusRequest{})
	must(t, err)
	if st.DbSize != 4096 {
		t.Error(st)
	}
}

func TestGRPCHealth_service(t *testing.T) {
	f := start(t, "http", nil)
	c := grpc_health_v1.NewHealthClient(f.dialPlain(t))
	resp, err := c.Check(testContext(t), &grpc_health_v1.HealthCheckRequest{})
	must(t, err)
	if resp.Status != grpc_health_v1.HealthCheckResponse_SERVING {
		t.Error(resp)
	}
	_, err = c.Check(testContext(t), &grpc_health_v1.HealthCheckRequest{Service: "unknown"})
	wantStatus(t, "unknown service", err, codes.NotFound, "")
}

func TestMetadata_hasLeader(t *testing.T) {
	f := start(t, "http", func(o *Options) { o.ElectionTimeout = 20 * time.Millisecond })
	cc := f.dialPlain(t)
	ctx := metadata.AppendToOutgoingContext(testContext(t), "hasleader", "true")
	_, err := pb.NewKVClient(cc).Range(ctx, &pb.RangeRequest{Key: []byte("k")})
	must(t, err)

	leaderRequired, err := grpc_health_v1.NewHealthClient(cc).Watch(ctx, &grpc_health_v1.HealthCheckRequest{})
	must(t, err)
	_, err = leaderRequired.Recv()
	must(t, err)
	leaderOptional, err := grpc_health_v1.NewHealthClient(cc).Watch(testContext(t), &grpc_health_v1.HealthCheckRequest{})
	must(t, err)
	_, err = leaderOptional.Recv()
	must(t, err)

	f.backend.leader.Store(0)
	_, err = pb.NewKVClient(cc).Range(ctx, &pb.RangeRequest{Key: []byte("k")})
	wantStatus(t, "unary without leader", err, codes.Unavailable, "etcdserver: no leader")
	_, err = leaderRequired.Recv()
	wantStatus(t, "stream without leader", err, codes.Unavailable, "etcdserver: no leader")
	_, err = pb.NewKVClient(cc).Range(testContext(t), &pb.RangeRequest{Key: []byte("k")})
	must(t, err)
	late, err := grpc_health_v1.NewHealthClient(cc).Watch(ctx, &grpc_health_v1.HealthCheckRequest{})
	must(t, err)
	_, err = late.Recv()
	wantStatus(t, "new stream without leader", err, codes.Unavailable, "etcdserver: no leader")

	_ = f.Close() // closes the stream that did not require a leader
	for err = nil; err == nil; {
		_, err = leaderOptional.Recv() // the first response reports that the service is stopping
	}
	wantStatus(t, "stream at Close", err, codes.Unavailable, "etcdserver: server stopped")
}

func TestMetadata_clientAPIVersion(t *testing.T) {
	f := start(t, "http", nil)
	c := pb.NewKVClient(f.dialPlain(t))
	get := &pb.RangeRequest{Key: []byte("k")}

	// grpc's client refuses to send such a value, but others may not.
	bad := metadata.NewIncomingContext(t.Context(), metadata.Pairs("client-api-version", "\xff"))
	_, err := (&interceptor{metrics: f.Server.metrics}).metadata(bad, "unary")
	wantStatus(t, "not UTF-8", err, codes.InvalidArgument, "etcdserver: invalid client api version")

	_, err = c.Range(testContext(t), get)
	must(t, err)
	for i := range maxAPIVersions + 5 {
		_, err = c.Range(metadata.AppendToOutgoingContext(testContext(t), "client-api-version", fmt.Sprint("3.", i)), get)
		must(t, err)
	}

	series := gather(t, f.opts.Registry)["etcd_server_client_requests_total"].GetMetric()
	if n := len(series); n > maxAPIVersions+1 {
		t.Errorf("client-supplied values created %d series", n)
	}
	if v := metricValue(t, f.opts.Registry, "etcd_server_client_requests_total", "unary", "3.7"); v != 1 {
		t.Errorf("3.7 counted %v times", v)
	}
}

func gather(t *testing.T, reg *prometheus.Registry) map[string]*dto.MetricFamily {
	t.Helper()
	all, err := reg.Gather()
	must(t, err)
	m := make(map[string]*dto.MetricFamily)
	for _, f := range all {
		m[f.GetName()] = f
	}
	return m
}

// metricValue returns the value of the counter or gauge that has all the label values.
func metricValue(t *testing.T, reg *prometheus.Registry, name string, labels ...string) float64 {
	t.Helper()
	for _, m := range gather(t, reg)[name].GetMetric() {
		present := make(map[string]bool)
		for _, l := range m.GetLabel() {
			present[l.GetValue()] = true
		}
		matches := true
		for _, l := range labels {
			matches = matches && present[l]
		}
		if matches {
			return m.GetCounter().GetValue() + m.GetGauge().GetValue()
		}
	}
	t.Fatalf("no series %s%v", name, labels)
	return 0
}

func TestMetrics_countCallsAndBytes(t *testing.T) {
	f := start(t, "http", nil)
	c := pb.NewKVClient(f.dialPlain(t))
	_, err := c.Put(testContext(t), &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 1000)})
	must(t, err)
	_, err = c.Put(testContext(t), &pb.PutRequest{})
	wantStatus(t, "bad put", err, codes.InvalidArgument, "")

	reg := f.opts.Registry
	for _, m := range []struct {
		name   string
		labels []string
		value  float64
	}{
		{"grpc_server_started_total", []string{"unary", "etcdserverpb.KV", "Put"}, 2},
		{"grpc_server_handled_total", []string{"unary", "etcdserverpb.KV", "Put", "OK"}, 1},
		{"grpc_server_handled_total", []string{"unary", "etcdserverpb.KV", "Put", "InvalidArgument"}, 1},
		{"grpc_server_msg_received_total", []string{"Put"}, 2},
		{"grpc_server_msg_sent_total", []string{"Put"}, 1},
		{"grpc_server_handled_total", []string{"unary", "etcdserverpb.Maintenance", "Status", "OK"}, 0},
		{"grpc_server_started_total", []string{"server_stream", "grpc.health.v1.Health", "Watch"}, 0},
	} {
		if v := metricValue(t, reg, m.name, m.labels...); v != m.value {
			t.Errorf("%s%v is %v, want %v", m.name, m.labels, v, m.value)
		}
	}

	if v := metricValue(t, reg, "etcd_network_client_grpc_received_bytes_total"); v < 1000 {
		t.Errorf("received %v bytes", v)
	}
	testkit.Until(t, "sent bytes", func() bool { return metricValue(t, reg, "etcd_network_client_grpc_sent_bytes_total") > 50 })
	if code, body, _ := get(t, http.MethodGet, f.metrics[0].Host, "/metrics"); code != 200 || !strings.Contains(body, `grpc_server_handled_total{grpc_code="OK",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 1`) {
		t.Errorf("%d: %.500s", code, body)
	}
}

// A method for which etcd has no series adds nothing to a scrape until it is called.
func TestMetrics_ownMethodsBeginWithFirstCall(t *testing.T) {
	reg := prometheus.NewRegistry()
	m, err := newRPCMetrics(reg, false)
	must(t, err)
	service := grpc.ServiceInfo{Methods: []grpc.MethodInfo{{Name: "M"}}}
	m.resolve(map[string]grpc.ServiceInfo{"etcdserverpb.KV": service, "grpc.health.v1.Health": service, "conclave.audit.v1.Audit": service})
	started := func() int {
		series := make(chan prometheus.Metric, 3)
		m.started.Collect(series)
		return len(series)
	}

	if n := started(); n != 2 {
		t.Errorf("%d methods have series before any call, want 2", n)
	}

	m.methods["/conclave.audit.v1.Audit/M"]().done(codes.NotFound, 0)
	if v := metricValue(t, reg, "grpc_server_handled_total", "conclave.audit.v1.Audit", "NotFound"); v != 1 || started() != 3 {
		t.Errorf("counted %v calls, and %d methods have series", v, started())
	}
}

// With --metrics extensive, the duration of each call is measured, under grpc-prometheus' name.
func TestMetrics_handlingSeconds(t *testing.T) {
	for name, extensive := range map[string]bool{"basic": false, "extensive": true} {
		f := start(t, "http", func(o *Options) { o.HandlingSeconds = extensive })
		_, err := pb.NewKVClient(f.dialPlain(t)).Put(testContext(t), &pb.PutRequest{Key: []byte("k")})
		must(t, err)
		_, body, _ := get(t, http.MethodGet, f.metrics[0].Host, "/metrics")
		const line = `grpc_server_handling_seconds_count{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 1`
		if got := strings.Contains(body, line); got != extensive {
			t.Errorf("%s: the duration of the put is reported: %v", name, got)
		}
	}
}

func TestPR20941AndPR21993_contentInLogs(t *testing.T) {
	f := start(t, "http", func(o *Options) { o.SlowRequest = time.Nanosecond })
	fail := func(context.Context, *pb.PutRequest) error { return member.ErrTimeout }
	f.backend.onPut.Store(&fail)
	c := pb.NewKVClient(f.dialPlain(t))
	_, err := c.Put(testContext(t), &pb.PutRequest{Key: []byte("topsecretkey"), Value: bytes.Repeat([]byte("topsecretvalue"), 10)})
	wantStatus(t, "put", err, codes.Unavailable, "request timed out")
	testkit.Until(t, "the log line", func() bool {
		return f.log.Has(`"level":"warn"`, "request stats", "/etcdserverpb.KV/Put", `"request size":157`, "request timed out", "127.0.0.1")
	})
	if f.log.Has("topsecret") {
		t.Error("content of a request is in the log")
	}
}
