package dnssrv

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/miekg/dns"

	"github.com/conclave-kv/conclave/internal/testkit"
)

var (
	situations = flag.Uint64("situations", testkit.Cases[uint64](0, 48), "how many situations TestResolver_answersLikeGo generates")
	situation  = flag.Int64("situation", -1, "the seed of the situation that this process runs in its own namespaces")
)

// What a server does with a query. An honest one has an address that names the server and the question.
const (
	answers = "answers"
	denies  = "denies"
	fails   = "fails"
	refuses = "refuses"
	lame    = "is lame"
	drops   = "drops"
)

// A network is a host's configuration, and what its name servers do.
type network struct {
	conf, hosts string
	lookups     []string
	names       []string // that the search list can make of the lookups
	// behavior is by server, then by name, then for A and AAAA.
	behavior []map[string][2]string
}

func generateNetwork(seed uint64) network {
	r := rand.New(rand.NewPCG(seed, 0))
	pick := func(choices ...string) string { return choices[r.IntN(len(choices))] }

	n := network{hosts: pick("", "", "", "192.0.2.7 m.kv.test\n")}
	n.conf = pick("search kv.test\n", "search old.test kv.test\n", "search .\n")
	n.conf += "options timeout:1 attempts:1 " + pick("ndots:1", "ndots:1", "ndots:5") + "\n"
	for range 3 { // one resolver does them all, so each meets what the earlier ones have taught it
		n.lookups = append(n.lookups, pick("m", "m.kv.test", "m.kv.test.", "m.old.test."))
	}
	for _, host := range []string{"m", "m.kv.test", "m.old.test"} {
		n.names = append(n.names, host+".", host+".kv.test.", host+".old.test.")
	}

	for server := range 1 + r.IntN(3) {
		n.conf += fmt.Sprintf("nameserver %s\n", serverIP(server))
		always := pick("", "", "", "", drops, fails, lame)
		byName := map[string][2]string{}
		for _, name := range n.names {
			a := cmp.Or(always, pick(answers, answers, answers, denies, denies, fails, refuses, lame, drops))
			byName[name] = [2]string{a, cmp.Or(always, pick(a, a, a, drops, fails))}
		}
		n.behavior = append(n.behavior, byName)
	}
	return n
}

func serverIP(server int) string { return fmt.Sprint("127.0.0.", 51+server) }

func (n network) handler(server int) dns.HandlerFunc {
	return func(w dns.ResponseWriter, query *dns.Msg) {
		q := query.Question[0]
		behavior := n.behavior[server][q.Name][0]
		if q.Qtype == dns.TypeAAAA {
			behavior = n.behavior[server][q.Name][1]
		}

		reply := new(dns.Msg).SetReply(query)
		reply.RecursionAvailable = behavior != lame
		reply.Rcode = map[string]int{denies: dns.RcodeNameError, fails: dns.RcodeServerFailure, refuses: dns.RcodeRefused}[behavior]
		if behavior == answers && q.Qtype == dns.TypeA {
			address := net.IPv4(10, 0, byte(server), byte(slices.Index(n.names, q.Name)))
			reply.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: q.Name, Rrtype: dns.TypeA, Class: dns.ClassINET}, A: address}}
		}
		if behavior != drops {
			_ = w.WriteMsg(reply)
		}
	}
}

// TestResolver_answersLikeGo compares addresses with those of Go's resolver. That reads only the files in /etc, so
// each situation runs in a child process with its own namespaces.
//
// The differences that remain, and that the situations leave out:
//
//   - If there is no address, the errors may differ. Ours is ErrUnavailable after any server's failure, because the
//     name may exist, and discovery must not take it for absent.
//   - A server that has timed out and not responded since gets less time (serverHealth.waitFor), and so does any
//     server if the caller's deadline is near. Otherwise a dead first server would fail each command.
//   - Names below localhost are always loopback addresses (RFC 6761).
//   - The hosts file always comes before DNS, whatever nsswitch.conf says.
//   - Strict lookups, for discovery, do not continue the search list after a failure; see policy.strict.
func TestResolver_answersLikeGo(t *testing.T) {
	if *situation >= 0 {
		compareWithGo(t, generateNetwork(uint64(*situation)))
		return
	}
	testkit.SkipUnlessLong(t)
	testkit.SkipIfShort(t, "the situations run in child processes, and mostly wait for timeouts")
	testkit.SkipUnlessLinux(t, "needs namespaces")
	if os.Geteuid() != 0 {
		testkit.SkipHost(t, "needs root, to replace /etc in a mount namespace")
	}
	t.Parallel()

	var children sync.WaitGroup
	slots := make(chan struct{}, 24)
	for seed := range *situations {
		slots <- struct{}{}
		children.Go(func() {
			defer func() { <-slots }()
			if out, err := runSituation(t.Context(), t.TempDir(), seed); err != nil {
				t.Errorf("situation %d: %v\n%s", seed, err, out)
			}
		})
	}
	children.Wait()
}

func runSituation(ctx context.Context, etc string, seed uint64) ([]byte, error) {
	n := generateNetwork(seed)
	for name, text := range map[string]string{"resolv.conf": n.conf, "hosts": n.hosts, "nsswitch.conf": "hosts: files dns\n"} {
		if err := os.WriteFile(filepath.Join(etc, name), []byte(text), 0o644); err != nil {
			return nil, err
		}
	}

	const script = `ip link set lo up; mount --bind "$0" /etc; exec "$@"`
	return exec.CommandContext(ctx, "unshare", "--net", "--mount", "sh", "-ec", script, etc,
		os.Args[0], "-test.run=^TestResolver_answersLikeGo$", fmt.Sprint("-situation=", seed)).CombinedOutput()
}

func compareWithGo(t *testing.T, n network) {
	for server := range n.behavior {
		conn, err := net.ListenPacket("udp", serverIP(server)+":53")
		testkit.Must(t, err)
		defer conn.Close()
		go (&dns.Server{PacketConn: conn, Handler: n.handler(server)}).ActivateAndServe()
	}
	own, err := NewResolver(ResolverOptions{})
	testkit.Must(t, err)

	for _, host := range n.lookups {
		var want []netip.Addr
		var goErr error
		var reference sync.WaitGroup
		reference.Go(func() { want, goErr = (&net.Resolver{PreferGo: true}).LookupNetIP(t.Context(), "ip", host) })
		got, err := own.LookupHost(t.Context(), host)
		reference.Wait()

		if !slices.EqualFunc(got, want, func(a, b netip.Addr) bool { return a == b.Unmap() }) {
			t.Errorf("%s: got %v (%v), and Go has %v (%v)", host, got, err, want, goErr)
		}
		if err != nil && !errors.Is(err, ErrNotFound) && !errors.Is(err, ErrUnavailable) {
			t.Errorf("%s: the error %v is of no documented kind", host, err)
		}
	}
	if t.Failed() {
		t.Logf("lookups %s, with\n%s%s%v", strings.Join(n.lookups, " "), n.conf, n.hosts, n.behavior)
	}
}
