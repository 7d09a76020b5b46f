package api

import (
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
)

// maxAPIVersions bounds how many values of `client-api-version` get their own series, since
// clients choose the value.
const maxAPIVersions = 64

// maxAPIVersionLen is the greatest length of such a value, in bytes: its series is never removed.
const maxAPIVersionLen = 64

// rpcMetrics counts calls under the names of etcd and of grpc-prometheus. It looks up all
// series of a method once. So a call costs one map lookup
// and four atomic additions.
type rpcMetrics struct {
	started, handled, msgReceived, msgSent *prometheus.CounterVec
	clientRequests                         *prometheus.CounterVec
	handling                               *prometheus.HistogramVec // nil without extensive metrics
	requests                               *prometheus.HistogramVec
	watches                                *watchDurations
	canceled                               *prometheus.CounterVec // canceled watches, by cause

	methods map[string]func() *methodMetrics // by full method name; does not change once calls are served

	mu       sync.Mutex // held to write versions
	versions atomic.Pointer[map[apiVersion]prometheus.Counter]
}

type apiVersion struct{ kind, version string }

type methodMetrics struct {
	started, msgReceived, msgSent prometheus.Counter
	handled                       [codes.Unauthenticated + 1]prometheus.Counter
	handling                      prometheus.Observer // nil without extensive metrics
	requests                      *requestDurations   // nil if etcd has no such series
}

func newRPCMetrics(reg prometheus.Registerer, handling bool) (*rpcMetrics, error) {
	methodLabels := []string{"grpc_type", "grpc_service", "grpc_method"}
	vec := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	}

	m := &rpcMetrics{
		started:     vec("grpc_server_started_total", "Total number of RPCs started on the server.", methodLabels...),
		handled:     vec("grpc_server_handled_total", "Total number of RPCs completed on the server, regardless of success or failure.", append(methodLabels, "grpc_code")...),
		msgReceived: vec("grpc_server_msg_received_total", "Total number of RPC stream messages received on the server.", methodLabels...),
		msgSent:     vec("grpc_server_msg_sent_total", "Total number of gRPC stream messages sent by the server.", methodLabels...),
		clientRequests: vec("etcd_server_client_requests_total", "The total number of client requests per client version.",
			"type", "client_api_version"),
		requests: newRequestVec(), watches: newWatchDurations(), canceled: newCanceledVec(),
		methods: make(map[string]func() *methodMetrics),
	}
	m.versions.Store(&map[apiVersion]prometheus.Counter{})

	if handling {
		m.handling = prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "grpc_server_handling_seconds",
			Help: "Histogram of response latency (seconds) of gRPC that had been application-level handled by the server."}, methodLabels)
		if err := reg.Register(m.handling); err != nil {
			return nil, err
		}
	}

	return m, registerAll(reg, m.started, m.handled, m.msgReceived, m.msgSent, m.clientRequests,
		m.requests, m.watches.events, m.watches.perEvent, m.watches.control, m.watches.progress, m.canceled)
}

// registerAll registers all collectors. It stops at the first error.
func registerAll(reg prometheus.Registerer, cs ...prometheus.Collector) error {
	for _, c := range cs {
		if err := reg.Register(c); err != nil {
			return err
		}
	}
	return nil
}

// resolve creates the series that etcd has. Other methods get theirs when first called, to keep scrapes cheap.
func (m *rpcMetrics) resolve(services map[string]grpc.ServiceInfo) {
	for service, info := range services {
		for _, method := range info.Methods {
			series := sync.OnceValue(func() *methodMetrics { return m.method(kindOf(method), service, method.Name) })
			m.methods["/"+service+"/"+method.Name] = series
			if strings.HasPrefix(service, "etcdserverpb.") || strings.HasPrefix(service, "grpc.health.") {
				series()
			}
		}
	}
}

func (m *rpcMetrics) method(kind, service, name string) *methodMetrics {
	mm := &methodMetrics{
		started:     m.started.WithLabelValues(kind, service, name),
		msgReceived: m.msgReceived.WithLabelValues(kind, service, name),
		msgSent:     m.msgSent.WithLabelValues(kind, service, name),
		requests:    newRequestDurations(m.requests, "/"+service+"/"+name),
	}
	if m.handling != nil {
		mm.handling = m.handling.WithLabelValues(kind, service, name)
	}
	for c := range mm.handled {
		mm.handled[c] = m.handled.WithLabelValues(kind, service, name, codes.Code(c).String())
	}
	return mm
}

func kindOf(m grpc.MethodInfo) string {
	switch {
	case m.IsClientStream && m.IsServerStream:
		return "bidi_stream"
	case m.IsClientStream:
		return "client_stream"
	case m.IsServerStream:
		return "server_stream"
	}
	return "unary"
}

// done counts the end of a call. A code that gRPC does not publish counts as Unknown.
func (mm *methodMetrics) done(c codes.Code, took time.Duration) {
	if mm.handling != nil {
		mm.handling.Observe(took.Seconds())
	}
	if int(c) >= len(mm.handled) {
		c = codes.Unknown
	}
	mm.handled[c].Inc()
}

// request counts a call by its client's API version. It counts "unknown" for a long version,
// and for every new one once there are maxAPIVersions.
func (m *rpcMetrics) request(kind, version string) {
	if len(version) > maxAPIVersionLen {
		version = unknownAPIVersion
	}
	key := apiVersion{kind, version}
	if c, ok := (*m.versions.Load())[key]; ok {
		c.Inc()
		return
	}
	m.addVersion(key).Inc()
}

func (m *rpcMetrics) addVersion(key apiVersion) prometheus.Counter {
	m.mu.Lock()
	defer m.mu.Unlock()
	known := *m.versions.Load()
	if c, ok := known[key]; ok {
		return c
	}
	if len(known) >= maxAPIVersions {
		return m.clientRequests.WithLabelValues(key.kind, unknownAPIVersion)
	}

	// Copy on write, because request reads the map without the lock.
	next := maps.Clone(known)
	c := m.clientRequests.WithLabelValues(key.kind, key.version)
	next[key] = c
	m.versions.Store(&next)
	return c
}
