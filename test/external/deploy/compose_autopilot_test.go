package deploy

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/miekg/dns"
)

var scaledFile = filepath.Join(filepath.Dir(composeFile), "autopilot", "compose.yaml")

// engine runs the service of scaledFile as Docker does: a container gets the lowest free address at
// each start, and the service's name resolves to the running containers.
type engine struct {
	*testbed
	project  *types.Project
	replicas []*replica
	volumes  int // the anonymous ones so far

	mu    sync.Mutex
	slots []*slot
}

// slot is an address, and the network namespace that has it.
type slot struct {
	space, addr string
	used        bool
}

type replica struct {
	container
	slot *slot
	stop func()
}

func newEngine(t *testing.T) *engine {
	t.Helper()
	needRoot(t)
	binary, err := buildBinary()
	e := &engine{testbed: &testbed{t: t, net: newNetwork(t), dir: t.TempDir(), binary: binary}}
	e.check(err)
	e.check(os.Chmod(filepath.Dir(e.dir), 0o755))
	for i := range 5 {
		s := new(slot)
		s.space, s.addr = e.net.join(t, fmt.Sprint("slot", i))
		e.slots = append(e.slots, s)
	}
	serveDNS(t, e.net, e)
	return e
}

func (e *engine) ServeDNS(w dns.ResponseWriter, question *dns.Msg) {
	e.mu.Lock()
	defer e.mu.Unlock()
	answer, q := new(dns.Msg).SetReply(question), question.Question[0]
	answer.RecursionAvailable = true
	if q.Name != "conclave." {
		answer.Rcode = dns.RcodeNameError
	}
	for _, s := range e.slots {
		if s.used && q.Name == "conclave." && q.Qtype == dns.TypeA {
			answer.Answer = append(answer.Answer, &dns.A{Hdr: dns.RR_Header{Name: q.Name, Rrtype: dns.TypeA, Class: dns.ClassINET, Ttl: 600}, A: net.ParseIP(s.addr)})
		}
	}
	_ = w.WriteMsg(answer)
}

// create returns a container with a new anonymous volume.
func (e *engine) create(service string) container {
	e.volumes++
	c := container{k: e.testbed, space: e.net.hub, root: filepath.Join(e.dir, fmt.Sprint(service, e.volumes)), service: e.project.Services[service]}
	e.check(os.MkdirAll(filepath.Join(c.root, "usr/bin"), 0o755))
	e.check(os.MkdirAll(filepath.Join(c.root, "etc"), 0o755))
	e.check(linkOrCopy(e.binary, filepath.Join(c.root, "usr/bin/conclave")))
	e.check(os.WriteFile(filepath.Join(c.root, "etc/hosts"), []byte("127.0.0.1 localhost\n"), 0o644))
	e.check(os.WriteFile(filepath.Join(c.root, "etc/resolv.conf"), []byte("nameserver "+hubAddr+"\noptions ndots:0\n"), 0o644))
	return c
}

// up is `docker compose up` with variables. With replicas, it overrides the number in the file.
func (e *engine) up(replicas int, variables ...string) {
	e.t.Helper()
	options, err := cli.NewProjectOptions([]string{scaledFile}, cli.WithEnv(variables))
	e.check(err)
	e.project, err = options.LoadProject(e.t.Context())
	e.check(err)
	service := e.project.Services["conclave"]
	for name := range service.DependsOn {
		e.create(name).run(e.t, e.project.Services[name].Command...)
	}
	if replicas == 0 {
		replicas = service.GetScale()
	}
	for len(e.replicas) > replicas {
		e.replicas[len(e.replicas)-1].stop()
		e.replicas = e.replicas[:len(e.replicas)-1]
	}
	changed := slices.DeleteFunc(slices.Clone(e.replicas), func(r *replica) bool { return slices.Equal(r.service.Command, service.Command) })
	for _, r := range changed {
		r.stop()
	}
	for _, r := range slices.Backward(changed) { // they keep their volumes, but not their addresses
		r.service = service
		e.launchReplica(r)
	}
	for len(e.replicas) < replicas {
		r := &replica{container: e.create("conclave")}
		e.replicas = append(e.replicas, r)
		e.launchReplica(r)
	}
}

// launchReplica starts a container. It has no restart policy, so that an exit fails the test.
func (e *engine) launchReplica(r *replica) {
	e.mu.Lock()
	s := e.slots[slices.IndexFunc(e.slots, func(s *slot) bool { return !s.used })]
	s.used, r.slot, r.space = true, s, s.space
	e.mu.Unlock()
	ctx, cancel := context.WithCancel(context.Background())
	cmd, log := r.command(ctx, r.service.Command...), new(bytes.Buffer)
	cmd.Stderr = log
	e.check(cmd.Start())
	stop := sync.OnceFunc(func() {
		cancel()
		_ = cmd.Wait() // the log has any error
		e.mu.Lock()
		defer e.mu.Unlock()
		s.used = false
	})
	r.stop = stop
	e.t.Cleanup(func() {
		if stop(); e.t.Failed() {
			e.t.Logf("%s:\n%s", s.addr, log.Bytes()[max(0, log.Len()-6000):])
		}
	})
}

// down is `docker compose down`: the anonymous volumes are never mounted again.
func (e *engine) down() {
	for _, r := range e.replicas {
		r.stop()
	}
	e.replicas = nil
}

// awaitHealthy is the flag --wait.
func (e *engine) awaitHealthy() {
	e.t.Helper()
	for _, r := range e.replicas {
		e.eventually("the health check of "+r.slot.addr, func() error {
			out, err := r.command(e.t.Context(), r.service.HealthCheck.Test[2:]...).CombinedOutput()
			if err != nil {
				time.Sleep(time.Second) // the check is expensive
				return fmt.Errorf("%w\n%s", err, out)
			}
			return nil
		})
	}
}

// The commands in the file and in docs/autoscaling.md form, scale, remove and restore a cluster.
func TestComposeRoot_autopilot(t *testing.T) {
	e := newEngine(t)
	text, err := os.ReadFile(scaledFile)
	e.check(err)
	line := func(pattern string) []string {
		found := regexp.MustCompile(pattern).FindSubmatch(text)
		if found == nil {
			t.Fatalf("the file has no line %s", pattern)
		}
		return strings.Fields(string(found[1]))
	}
	e.up(0, line(`(\S+) docker compose up --wait`)...)
	e.awaitHealthy()
	if len(e.replicas) != 3 {
		t.Fatalf("the file has %d replicas", len(e.replicas))
	}
	user := e.create("secret") // only for its binary
	pem := e.replicas[0].run(t, line(`exec -T conclave conclave (cert issue .*) >client.pem`)...)
	e.check(os.WriteFile(filepath.Join(user.root, "client.pem"), []byte(pem), 0o644))
	credentials := line(`2379\)" (.*) put `)
	client := func(endpoint string, args ...string) string {
		t.Helper()
		return user.run(t, slices.Concat([]string{"--command-timeout=1m", "--endpoints", endpoint}, credentials, args)...)
	}
	user.space = e.replicas[0].space // where the published port leads
	if out := client("https://127.0.0.1:2379", line(`client.pem (put .*)`)...); out != "OK\n" {
		t.Errorf("put printed %q", out)
	}
	user.space = e.net.hub // another service
	expect := func(voters int) {
		t.Helper()
		e.eventually("the voters", func() error {
			e.awaitHealthy()
			if out := client("https://conclave:2379", "member", "list"); strings.Count(out, ", false\n") != voters {
				return fmt.Errorf("want %d in:\n%s", voters, out)
			}
			return nil
		})
		if out := client("https://conclave:2379", "get", "greeting", "--print-value-only"); out != "hello\n" {
			t.Fatalf("the key has the value %q", out)
		}
	}

	e.up(0) // recreates the containers
	expect(3)
	e.up(5)
	client("https://conclave:2379", "member", "resize", "5", "--wait", "2m")
	expect(5)
	client("https://conclave:2379", "member", "resize", "3", "--wait", "2m")
	for n := 4; n >= 3; n-- {
		e.up(n)
		expect(3)
	}
	e.down()
	e.up(0)
	expect(3)
}
