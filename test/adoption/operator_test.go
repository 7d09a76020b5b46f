package adoption

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// The headings of docs/secure.md that have commands.
const (
	stepPrepare = "1. Restart each member with the secret"
	stepCheck   = "2. Check that all members are ready"
	stepAdopt   = "3. Create the CAs"
	stepMove    = "4. Move the clients"
	stepRemove  = "5. Remove the old flags"
	stepRestore = "Backups"
)

// commands returns the commands below a heading, for the first host.
func (c *cluster) commands(heading string) []string { return c.commandsOn(c.hosts[0], heading) }

func (c *cluster) commandsOn(h *host, heading string) (lines []string) {
	section := testkit.ReadPage(c.t, "../../docs/secure.md").Section(heading)
	adapt := strings.NewReplacer("\\\n", "", " ...", "", "/etc/conclave", h.dir, "/var/lib/conclave", h.dataDir(),
		"https://m1.example.com:2379", h.clientURL("https"))
	for _, block := range section.Blocks("sh") {
		code := adapt.Replace(strings.TrimSuffix(block, "\n"))
		if strings.Contains(code, "example.com") {
			c.t.Fatalf("the command has an address that is not the test's: %s", code)
		}
		lines = append(lines, strings.Split(code, "\n")...)
	}
	return lines
}

func (c *cluster) adoptionFlags(h *host) []string {
	return strings.Fields(c.commandsOn(h, stepPrepare)[1])[1:]
}

// shell returns the arguments that run a script with the given variables.
func (c *cluster) shell(script string, env ...string) []string {
	path := "PATH=" + filepath.Dir(testproc.Binary(c.t)) + ":" + os.Getenv("PATH")
	return slices.Concat([]string{"env", path}, env, []string{"sh", "-ec", script})
}

// newShell has the operator's contexts.
func (c *cluster) newShell(script string) []string {
	return c.shell(script, "XDG_CONFIG_HOME="+c.path("config"))
}

// oldShell has the variables with which root connected before the adoption.
func (c *cluster) oldShell(script string) []string {
	root := c.oldCredentials("root")
	env := []string{"ETCDCTL_ENDPOINTS=" + strings.Join(endpoints(root, c.hosts...), ",")}
	switch c.oldTransport {
	case autoTLS:
		env = append(env, "ETCDCTL_INSECURE_SKIP_TLS_VERIFY=true", "ETCDCTL_INSECURE_TRANSPORT=false")
	case ownCertificates:
		env = append(env, "ETCDCTL_CACERT="+root.Cacert, "ETCDCTL_CERT="+root.Cert, "ETCDCTL_KEY="+root.Key)
	}
	return c.shell(script, env...)
}

func (c *cluster) asNewClient(script string) string {
	c.t.Helper()
	return c.retry("", c.newShell(script))
}

func (c *cluster) asOldClient(script string) string {
	c.t.Helper()
	return c.retry("", c.oldShell(script))
}

// retry repeats a command until it succeeds and prints a text, as an operator does after an election.
func (c *cluster) retry(want string, argv []string) (out string) {
	c.t.Helper()
	testkit.UntilNoError(c.t, timeout, "a command", func() (err error) {
		out, err = c.try(argv)
		if err == nil && !strings.Contains(out, want) {
			return fmt.Errorf("it did not print %q", want)
		}
		return err
	})
	return out
}

// try runs a command once, and logs it.
func (c *cluster) try(argv []string) (string, error) {
	c.t.Helper()
	out, err := testproc.Try(c.dir, "", argv...)
	c.t.Logf("$ %s\n%s", argv[len(argv)-1], out)
	return out, err
}

// expectFailure runs a command that must fail, and print a text.
func (c *cluster) expectFailure(want string, argv []string) {
	c.t.Helper()
	out, err := c.try(argv)
	if err == nil || !strings.Contains(out, want) {
		c.t.Errorf("want a failure with %q, got: %v", want, err)
	}
}

func (c *cluster) installSecret(h *host) { c.write(h.secretFile(), c.read(c.path("cluster.secret"))) }

// prepare does step 1 on some hosts.
func (c *cluster) prepare(hosts ...*host) {
	c.t.Helper()
	for _, h := range hosts {
		c.installSecret(h)
		c.restart(prepared, h)
	}
}

// awaitStatus waits until the first host reports a state of the adoption.
func (c *cluster) awaitStatus(what string, reached func(*pb.AdoptionStatus) bool) {
	c.t.Helper()
	client := c.connect(c.credentials("root"), c.hosts[0])
	defer client.Close()
	testkit.UntilNoError(c.t, timeout, what, func() error {
		ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
		defer cancel()
		status, err := pb.NewAdoptionClient(client.ActiveConnection()).Status(ctx, &pb.AdoptionStatusRequest{})
		if err == nil && !reached(status) {
			return fmt.Errorf("the status is %v", status)
		}
		return err
	})
}

// awaitReady does step 2.
func (c *cluster) awaitReady() {
	c.t.Helper()
	c.awaitStatus("ready members", func(s *pb.AdoptionStatus) bool { return !s.Adopted && len(s.Obstacles) == 0 })
	c.retry("cert ca adopt", c.oldShell(c.commands(stepCheck)[0]))
}

func (c *cluster) adoptCommand() string { return c.commands(stepAdopt)[0] + " --yes" }

// adopt does step 3.
func (c *cluster) adopt() {
	c.t.Helper()
	c.asOldClient(c.adoptCommand())
	c.awaitMembers()
	c.checkTraffic()
}

// awaitMembers waits until the members are exactly the hosts, as voters with https peer URLs.
func (c *cluster) awaitMembers() {
	c.t.Helper()
	var want []string
	for _, h := range c.hosts {
		want = append(want, h.peerURL("https"))
	}
	slices.Sort(want)

	c.await("to list the hosts", c.credentials("root"), func(ctx context.Context, client *clientv3.Client) error {
		list, err := client.MemberList(ctx)
		if err != nil {
			return err
		}

		var got []string
		for _, m := range list.Members {
			if m.IsLearner {
				return fmt.Errorf("%s is a learner", m.Name)
			}
			got = append(got, m.PeerURLs...)
		}

		slices.Sort(got)
		if !slices.Equal(got, want) {
			return fmt.Errorf("the peer URLs are %v, want %v", got, want)
		}
		return nil
	})
}

// moveClients does step 4.
func (c *cluster) moveClients() {
	c.t.Helper()
	c.checkTraffic()
	for _, command := range c.commands(stepMove) {
		c.asNewClient(command)
	}
	c.asNewClient("conclave cert issue root --out root")
	c.retry("open connections", c.newShell("conclave status"))
	c.clientsMigrated = true
	c.reconnectTraffic()
	c.checkTraffic()
}

// adoptAndMove does steps 1 to 4.
func (c *cluster) adoptAndMove() {
	c.t.Helper()
	c.prepare(c.hosts...)
	c.awaitReady()
	c.adopt()
	c.moveClients()
}

// removeOldFlags does step 5.
func (c *cluster) removeOldFlags() {
	c.t.Helper()
	c.restart(secured, c.hosts...)
	c.checkTraffic()
	c.expectRejected("an old client", c.oldCredentials("app"))
	commands := c.commands(stepRemove)
	c.awaitCheck(c.newShell(commands[0]+" -w json"), "old-clients", checkPasses)
	testkit.UntilNoError(c.t, timeout, "a ca.pem without the old CA", func() error {
		c.asNewClient(commands[1])
		if n := len(c.pemBlocks(c.newCredentials("app").Cacert)); n != 1 {
			return fmt.Errorf("it has %d certificates", n)
		}
		return nil
	})
	c.checkTraffic()
}

// doctorCommand returns the command that examines a host with its flags.
func (c *cluster) doctorCommand(h *host) []string {
	return append([]string{c.program, "doctor", "-w", "json"}, c.flags(h)...)
}

// checkPasses is the suffix of a check's result if it has neither a problem nor a note.
const checkPasses = `"state":"ok"}`

// awaitCheck runs doctor until the JSON result of one check has a text. The other checks depend on the machine.
func (c *cluster) awaitCheck(doctor []string, check, want string) {
	c.t.Helper()
	result := regexp.MustCompile(`\{"check":"` + check + `"[^}]*}`)
	testkit.UntilNoError(c.t, timeout, "the check "+check+" to report "+want, func() error {
		out, _ := testproc.Try(c.dir, "", doctor...)
		if !strings.Contains(result.FindString(out), want) {
			return fmt.Errorf("doctor printed:\n%s", out)
		}
		c.t.Log(result.FindString(out))
		return nil
	})
}
