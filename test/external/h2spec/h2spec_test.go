package h2spec

import (
	"context"
	"flag"
	"math"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/summerwind/h2spec/config"
	"github.com/summerwind/h2spec/generic"
	"github.com/summerwind/h2spec/hpack"
	"github.com/summerwind/h2spec/http2"
	"github.com/summerwind/h2spec/spec"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/conclave-kv/conclave/api/grpcserver"
	"github.com/conclave-kv/conclave/internal/testkit"
)

var compare = flag.Bool("grpc-go", false, "test grpc-go's own server too, and print what it breaks")

// tolerated lists the rules that the server breaks, with the reason. grpc-go's server breaks all of them,
// and 17 more.
var tolerated = map[string]string{
	// The suite sends non-gRPC requests. The server responds before the rest of the request arrives.
	"generic/2: Sends a WINDOW_UPDATE frame on half-closed (remote) stream":                                           "answered before",
	"generic/2: Sends a PRIORITY frame on half-closed (remote) stream":                                                "answered before",
	"http2/6.9.1: Sends multiple WINDOW_UPDATE frames increasing the flow control window to above 2^31-1 on a stream": "answered before",
	// Data for a finished call is ignored, because it may have been in flight already.
	"http2/5.1: half closed (remote): Sends a DATA frame":                                              "ignored",
	"http2/5.1: closed: Sends a DATA frame after sending RST_STREAM frame":                             "ignored",
	"http2/5.1: closed: Sends a DATA frame":                                                            "ignored",
	`http2/6.1: Sends a DATA frame on the stream that is not in "open" or "half-closed (local)" state`: "ignored",
	// gRPC has its own length before each message, and that is checked.
	`http2/8.1.2.6: Sends a HEADERS frame with the "content-length" header field which does not equal the DATA frame payload length`:                      "not needed",
	`http2/8.1.2.6: Sends a HEADERS frame with the "content-length" header field which does not equal the sum of the multiple DATA frames payload length`: "not needed",
}

// attempts is how many times a case must fail to count. The suite waits only one second for a response,
// which a busy machine can occasionally exceed.
const attempts = 3

func TestServer_keepsTheStandards(t *testing.T) {
	s := grpcserver.New(grpcserver.Options{
		Unary: func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
			return handler(ctx, req)
		},
		Stream: func(srv any, ss grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
			return handler(srv, ss)
		},
		Codec: encoding.GetCodecV2(proto.Name), MaxMessage: 1 << 20, MaxCalls: math.MaxUint32, MaxHeaders: 1 << 20, PrefaceTimeout: time.Minute,
	})
	defer s.Stop()
	grpc_health_v1.RegisterHealthServer(s, health.NewServer())

	serve := func(l net.Listener) {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go s.Serve(c, nil)
		}
	}

	rules := violatedRules(t, serve)
	for n := 1; n < attempts && len(rules) > 0; n++ {
		before := rules
		rules = slices.DeleteFunc(violatedRules(t, serve), func(rule string) bool { return !slices.Contains(before, rule) })
	}
	for _, rule := range rules {
		t.Errorf("broken: %s", rule)
	}
}

func TestServer_grpcGo(t *testing.T) {
	if !*compare {
		testkit.SkipManual(t, "compares with grpc-go's server: run with -grpc-go")
	}
	s := grpc.NewServer()
	defer s.Stop()
	grpc_health_v1.RegisterHealthServer(s, health.NewServer())
	all := violatedRules(t, func(l net.Listener) { _ = s.Serve(l) })
	t.Logf("grpc-go's server breaks %d rules more: %q", len(all), all)
}

// violatedRules runs the suite on a server, and returns the rules that it breaks beyond the tolerated ones.
func violatedRules(t *testing.T, serve func(net.Listener)) (rules []string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go serve(l)

	c := &config.Config{Host: "127.0.0.1", Port: l.Addr().(*net.TCPAddr).Port, Path: "/", Timeout: time.Second, MaxHeaderLen: 4000}
	passed := 0
	for _, group := range []*spec.TestGroup{generic.Spec(), http2.Spec(), hpack.Spec()} {
		group.Test(c)
		passed += group.PassedCount
		rules = append(rules, failedRules(group)...)
	}

	if passed < 100 {
		t.Fatalf("only %d cases passed: the server is not responding", passed)
	}
	return slices.DeleteFunc(rules, func(rule string) bool { return tolerated[rule] != "" })
}

func failedRules(group *spec.TestGroup) (rules []string) {
	for _, test := range group.Tests {
		if test.Result != nil && test.Result.Failed {
			rules = append(rules, group.ID()+": "+test.Desc)
		}
	}
	for _, sub := range group.Groups {
		rules = append(rules, failedRules(sub)...)
	}
	return rules
}
