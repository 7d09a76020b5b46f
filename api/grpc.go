package api

import (
	"context"
	"fmt"
	"math"
	"net"
	"runtime/debug"
	"time"

	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/gzip" // for every gRPC server of the process; the size limit applies after decompression too
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/conclave-kv/conclave/api/admission"
	"github.com/conclave-kv/conclave/api/grpcserver"
	"github.com/conclave-kv/conclave/api/jsongateway"
	"github.com/conclave-kv/conclave/api/listener"
	"github.com/conclave-kv/conclave/api/locks"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// streamWorkers is how many goroutines wait for calls. A new goroutine for each call has to
// grow its stack several times, which is an eighth of the cost of a get. While all of them are
// busy, a further call gets a new goroutine.
const streamWorkers = 512

// gatewayWorkers replaces streamWorkers while grpc-go serves only the gateway, because grpc-go starts
// all its workers in advance.
const gatewayWorkers = 16

// connectionWindow is how much a client may send before grpc-go reads it, in bytes. If gRPC chose its windows
// itself, nearly every request would cost a ping and its acknowledgement, as much traffic as the request.
const connectionWindow = 4 << 20

// drainCloseTimeout is how long a client may take to read its last response at shutdown, as in grpc-go.
const drainCloseTimeout = time.Second

// slowLinesPerSecond bounds the warnings about slow calls.
const slowLinesPerSecond = 20

// registrars registers each service with several servers.
type registrars []grpc.ServiceRegistrar

func (s registrars) RegisterService(d *grpc.ServiceDesc, service any) {
	for _, server := range s {
		server.RegisterService(d, service)
	}
}

// newGRPC creates the gRPC servers with all services.
func (s *Server) newGRPC() {
	o := s.opts
	s.audit = newAuditor(o, s.authn)
	i := &interceptor{
		authn:         s.authn,
		meter:         s.meter,
		bulk:          newBulkAdmitter(o, s.authn),
		audit:         s.audit,
		metrics:       s.metrics,
		backend:       o.Backend,
		streams:       s.streams,
		ready:         o.Ready,
		log:           o.Log,
		slowLog:       o.Log.Sample(&zerolog.BurstSampler{Burst: slowLinesPerSecond, Period: time.Second}),
		slowThreshold: o.SlowRequest,
		debug:         o.Log.GetLevel() <= zerolog.DebugLevel,

		learnersServe: o.LearnersServe,
		readReplica:   o.ReadReplica,
	}

	enc := newAccountingCodec(codec{encoding.GetCodecV2(proto.Name)})
	i.codec = enc
	i.lists = newListings(o, s.authn, enc)
	s.grpc = s.newGRPCServer(i, enc)
	servers := registrars{admission.Registrar{Server: s.grpc}}
	if !o.GRPCServer {
		s.loop = newLoop(o, i, enc, s.mux.LogClosed)
		servers = append(servers, s.loop)
	}
	s.register(servers, enc, i.meter)
	s.metrics.resolve(s.grpc.GetServiceInfo())
}

// register registers all services. Each gets only its part of the Backend.
func (s *Server) register(servers registrars, enc *accountingCodec, m *meter) {
	o := s.opts
	b := s.opts.Backend
	authn := s.authn

	pb.RegisterKVServer(servers, &kvService{backend: b, relay: s.relay, maxTxnOps: o.MaxTxnOps, codec: enc})
	leases := &leaseService{
		backend: b, relay: s.relay, codec: enc, memory: o.Memory, authn: authn, audit: s.audit, receivers: &s.wg,
	}
	pb.RegisterLeaseServer(servers, leases)
	locks.Register(servers, locks.Options{
		KV: &kvService{backend: b, relay: s.relay, maxTxnOps: o.MaxTxnOps}, Leases: leases,
		Member: b, Status: toGRPC, CleanupTimeout: o.RequestTimeout, Memory: o.Memory, Grow: growWithTimeout,
		Client: authn.caller,
		Track:  func(ctx context.Context) (context.Context, func()) { return s.streams.add(ctx, requiresLeader(ctx)) },
	})

	s.watchLog = newWatchLog(o.Log, s.metrics.canceled)
	watches := &openWatches{streams: make(map[*watchStream]struct{})}
	pb.RegisterWatchServer(servers, &watchService{
		backend: b, authn: authn, audit: s.audit, fragmentBytes: o.MaxRequestBytes + grpcOverhead, progressInterval: o.WatchProgressInterval, receivers: &s.wg, open: watches,
		durations: s.metrics.watches, log: s.watchLog, mux: s.mux, memory: o.Memory, meter: s.meter,
	})

	pb.RegisterAuthServer(servers, authService{UserBackend: b, relay: s.relay})
	cluster := &clusterService{ClusterBackend: b, adopted: o.Adopted}
	pb.RegisterClusterServer(servers, cluster)
	pb.RegisterMaintenanceServer(servers, &maintenanceService{backend: b, authorizer: b, relay: s.relay, pace: o.snapshotPace, sending: &s.wg})
	s.health = health.NewServer() // SERVING for "" from the start
	grpc_health_v1.RegisterHealthServer(servers, s.health)

	conclavepb.RegisterMembershipServer(servers, cluster)
	access := &accessService{backend: b, authn: authn, audit: s.audit, watches: watches, relay: s.relay}
	conclavepb.RegisterAccessServer(servers, access)
	conclavepb.RegisterDebugServer(servers, &debugService{
		backend: b, header: b.Header, relay: s.relay, ready: o.Ready, watches: watches, trouble: &m.refusals.recent,
	})
	conclavepb.RegisterAuditServer(servers, &auditService{AuditBackend: b, log: o.Audit, search: o.SearchAudit})
	conclavepb.RegisterSharesServer(servers, &sharesService{LimitBackend: b, header: b.Header, meter: m})
	conclavepb.RegisterUpgradeServer(servers, &upgradeService{backend: b})
	conclavepb.RegisterTimelineServer(servers, &timelineService{backend: b})
	conclavepb.RegisterBackupsServer(servers, &backupsService{take: o.TakeBackup})
	conclavepb.RegisterFollowServer(servers, &followService{backend: b})
	conclavepb.RegisterRelayServer(servers, &relayService{relay: s.relay, authn: authn, audit: s.audit})

	if o.Adoption != nil {
		conclavepb.RegisterAdoptionServer(servers, adoptionService{AdoptionServer: o.Adoption, confirm: b.Confirm})
	}
	if o.Overview != nil {
		conclavepb.RegisterOverviewServer(servers, &overviewService{show: o.Overview, history: o.History, authView: b.AuthView})
	}
	if o.Certificates != nil {
		access.certificates = &certificates{issuer: o.Certificates, backend: b, authn: authn, revoked: o.Revoked}
		conclavepb.RegisterPKIServer(servers, access.certificates)
	}
}

func newLoop(o Options, i *interceptor, enc *accountingCodec, closed func(net.Addr, error)) *grpcserver.Server {
	return grpcserver.New(grpcserver.Options{
		Unary: i.unary, Stream: i.stream,
		Codec: enc, Append: enc.appendShort, Decode: decodeRequest,
		MaxMessage: o.MaxRequestBytes + grpcOverhead, MaxCalls: o.MaxStreams, MaxHeaders: listener.MaxHeaderList,
		Workers: streamWorkers, PrefaceTimeout: o.HandshakeTimeout, CloseTimeout: drainCloseTimeout,
		Pings: o.keepaliveParams(), ClientPings: o.keepalivePolicy(),
		Closed: closed, Memory: requestMemory(o, i.meter),
		Panicked: func(v any) {
			o.Log.Error().Str("panic", fmt.Sprint(v)).Bytes("stack", debug.Stack()).Msg("an HTTP handler panicked")
		},
	})
}

func (s *Server) newGRPCServer(i *interceptor, enc *accountingCodec) *grpc.Server {
	o := s.opts
	workers := uint32(gatewayWorkers)
	if o.GRPCServer {
		workers = streamWorkers
	}

	return grpc.NewServer(
		grpc.ForceServerCodecV2(admission.Codec{CodecV2: enc}),
		grpc.Creds(s.admission.Credentials(s.mux.Credentials())),
		grpc.InTapHandle(s.admission.Tap),
		grpc.UnaryInterceptor(i.unary),
		grpc.ChainStreamInterceptor(admission.InterceptStream, jsongateway.InterceptStream, i.stream),
		grpc.MaxRecvMsgSize(o.MaxRequestBytes+grpcOverhead),
		grpc.MaxSendMsgSize(math.MaxInt32),
		grpc.MaxConcurrentStreams(o.MaxStreams),
		grpc.MaxHeaderListSize(listener.MaxHeaderList),
		grpc.ConnectionTimeout(o.HandshakeTimeout),
		grpc.KeepaliveEnforcementPolicy(o.keepalivePolicy()),
		grpc.KeepaliveParams(o.keepaliveParams()),
		grpc.WaitForHandlers(true),
		grpc.NumStreamWorkers(workers),
		grpc.StaticStreamWindowSize(admission.Window), // grpc-go widens it for a message that a handler reads
		grpc.StaticConnWindowSize(connectionWindow),
	)
}
