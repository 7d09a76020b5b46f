//go:build interop

package cluster_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/base/errcode"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/released"
)

// Each command line explains errors, and reports health, with either server.
func TestReleased_explainsErrors(t *testing.T) {
	t.Parallel()
	old := released.Latest.Binary(t)
	g := newGroup(t, 1, true)
	m := g.Members[0]
	cases := []struct{ command, before, now, obscure string }{
		{"member evict m1 --yes", "cannot evict itself", "cannot evict itself\nHint:", "throw out"},
		{"member evict 1234567812345678 --yes", "Hint:  check the ID", "Hint:  check the ID:\n", "not issued"},
		{"cert ca retire --yes", "there are no old CAs", "Error: there are no old CAs to retire\n", "one generation"},
		{"cert issue bob --out bob --lifetime 11y", "--lifetime 10y", "Hint:  use --lifetime 10y", "315360000"},
	}

	printedByOld := map[string]string{}
	for _, server := range []string{old, conclave} {
		g.Program = server
		g.Launch()
		g.AwaitReady()
		m.Retry("is active", server, "upgrade", "finish") // doctor reports an unfinished upgrade
		for _, program := range []string{old, conclave} {
			m.Retry("Healthy", program, "status")
			m.Retry("", program, "doctor")
		}

		refused := func(program, command string) string {
			out, err := m.Ctl(program, strings.Fields(command)...)
			if err == nil {
				t.Fatalf("%s succeeded: %s", command, out)
			}
			return out
		}
		for _, c := range cases {
			out := refused(old, c.command)
			wantContains(t, "the released "+c.command, out, c.before)
			if earlier, ok := printedByOld[c.command]; ok && earlier != out {
				t.Errorf("the server's text has changed from\n%s\nto\n%s", earlier, out)
			}
			printedByOld[c.command] = out

			out = refused(conclave, c.command)
			wantContains(t, c.command, out, c.now)
			if strings.Contains(out, c.obscure) {
				t.Errorf("%s still prints the server's text:\n%s", c.command, out)
			}
		}
		wantContains(t, "the remedy", refused(conclave, "cert ca retire --yes"), "\n         conclave --endpoints "+m.ClientURL())
		m.Proc.Stop()
	}

	m.Launch()
	m.AwaitReady()
	_, body := post(t, g.ClientConfig().TLS, m.ClientURL(), "/v3/conclave/ca/retire", "", "{}")
	wantContains(t, "the JSON gateway", body, "and nothing to retire", "google.rpc.ErrorInfo", `"NOTHING_TO_RETIRE"`)
	_, body = post(t, g.ClientConfig().TLS, m.ClientURL(), "/v3/kv/put", "", "{}")
	if !strings.Contains(body, "key is not provided") || strings.Contains(body, "details") {
		t.Errorf("etcd's error is %s", body)
	}
}

// The detail passes both gRPC servers and both proxies. One of the members forwards the request to the leader.
func TestErrors_detailReachesTheClient(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 2, false)
	g.Members[0].Launch()
	g.Members[1].Launch("--client-server", "grpc")
	g.AwaitReady()
	g.Members[0].Retry("OK", conclave, "put", "k", "v")

	begin := &conclavepb.FollowStep{Source: 1, Step: &conclavepb.FollowStep_Begin{Begin: &conclavepb.FollowBegin{Name: "other"}}}
	for name, at := range map[string]string{
		"our server": g.Members[0].ClientURL(),
		"grpc-go":    g.Members[1].ClientURL(),
		"gateway":    startProxy(g, "gateway"),
		"grpc-proxy": startProxy(g, "grpc-proxy"),
	} {
		follow := conclavepb.NewFollowClient(dialAt(t, clientv3.Config{}, at).ActiveConnection())
		testkit.UntilNoError(t, time.Minute, "the detail from "+name, func() error {
			_, err := follow.Step(testContext(t), begin)
			if details := status.Convert(err).Details(); len(details) != 1 || errcode.Of(err) != problem.FollowNotEmpty {
				return fmt.Errorf("got the details %v of: %w", details, err)
			}
			return nil
		})
	}
}
