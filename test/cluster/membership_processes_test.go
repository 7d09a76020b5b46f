//go:build interop

package cluster_test

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// pauseLimit is how long writes may pause while members are added and removed: less than the cluster would take to
// notice that it has no leader. The election timeout is long, so that a busy machine stays below the limit.
const (
	pauseLimit   = 3500 * time.Millisecond
	longElection = "--election-timeout=4000"
)

// steadyLoad is a continuous write load through one member. None of its writes may fail.
type steadyLoad struct {
	*testproc.Load
	t         *testing.T
	lastCheck time.Time // time of the previous call of look
}

func newSteadyLoad(t *testing.T, m *member) *steadyLoad {
	s := &steadyLoad{t: t, lastCheck: time.Now(), Load: m.Cluster.StartLoad(heavyLoadPause, m)}
	t.Cleanup(func() {
		if failures := s.Failures(); len(failures) > 0 {
			t.Errorf("%d writes have failed, first: %v", len(failures), failures[0])
		}
	})
	return s
}

// checkPauses checks the longest pause in writes since the previous call.
func (s *steadyLoad) checkPauses(phase string) {
	s.t.Helper()
	var longest time.Duration
	last := s.lastCheck
	now := time.Now()
	for _, w := range s.Acknowledged() {
		if w.Ended.After(last) {
			longest, last = max(longest, w.Ended.Sub(last)), w.Ended
		}
	}
	longest = max(longest, now.Sub(last))
	s.lastCheck = now
	s.t.Logf("%s: the longest pause of the writers is %v", phase, longest.Round(time.Millisecond))
	if longest > pauseLimit {
		s.t.Errorf("%s: no write succeeded for %v", phase, longest)
	}
}

// retryEtcdctl retries etcdctl while it reports an unhealthy cluster or a lagging learner, as kubeadm does.
func retryEtcdctl(m *member, args ...string) string {
	m.Cluster.T.Helper()
	var out string
	testkit.UntilNoError(m.Cluster.T, 30*time.Second, strings.Join(args, " "), func() error {
		var err error
		out, err = m.Ctl(toolPath(m.Cluster.T, "etcdctl"), args...)
		if err != nil && !strings.Contains(out, "etcdserver: unhealthy cluster") && !strings.Contains(out, "in sync with leader") {
			m.Cluster.T.Fatal(err)
		}
		return err
	})
	return out
}

var settingLine = regexp.MustCompile(`(?m)^ETCD_([A-Z_]+)="(.*)"$`)

// addMember adds a member with etcdctl, and starts it with the settings that etcdctl prints.
func addMember(t *testing.T, m *member, learner bool) *member {
	t.Helper()
	added := m.Cluster.Add()
	args := []string{"member", "add", added.Name, "--peer-urls", added.PeerURL()}
	if learner {
		args = append(args, "--learner")
	}
	out := retryEtcdctl(m, args...)
	var flags []string
	for _, setting := range settingLine.FindAllStringSubmatch(out, -1) {
		flags = append(flags, "--"+strings.ReplaceAll(strings.ToLower(setting[1]), "_", "-"), setting[2])
	}
	if len(flags) != 8 { // four settings, each a flag and its value
		t.Fatalf("etcdctl prints %s", out)
	}
	added.Launch(append(flags, longElection)...)
	return added
}

var idPattern = regexp.MustCompile(`(?m)^([0-9a-f]+), `)

// hexID returns the member's ID as etcdctl prints it.
func hexID(m *member, through *member) string {
	m.Cluster.T.Helper()
	out := through.Run(toolPath(m.Cluster.T, "etcdctl"), "member", "list")
	for line := range strings.Lines(out) {
		if strings.Contains(line, m.PeerURL()) {
			return idPattern.FindStringSubmatch(line)[1]
		}
	}
	m.Cluster.T.Fatalf("%s is not listed: %s", m.Name, out)
	return ""
}

// awaitVoters waits until every member of the group has published its name and counts
// as a voter everywhere.
func awaitVoters(t *testing.T, g *group) {
	t.Helper()
	testkit.UntilNoError(t, serveTimeout, "all members to list all names", func() error {
		for _, m := range g.Members {
			out, err := m.Ctl(toolPath(t, "etcdctl"), "member", "list")
			if n := strings.Count(out, ", started, "); err != nil || n != len(g.Members) || strings.Contains(out, ", true") {
				return fmt.Errorf("%s lists %s (%w)", m.Name, out, err)
			}
		}
		return nil
	})
}

// etcdctl grows a cluster from one member to three, then to five, one of them first a learner, and shrinks it to
// three without the leader. Meanwhile no write fails or waits long, and none is lost.
func TestMembers_growAndShrinkUnderLoad(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 1, true)
	g.Launch(longElection)
	g.AwaitReady()
	first := g.Members[0]
	s := newSteadyLoad(t, first)

	for range 2 {
		m := addMember(t, first, false)
		m.AwaitReady()
		s.checkPauses("one more, " + m.Name)
	}

	learner := addMember(t, first, true)
	testkit.UntilNoError(t, serveTimeout, "the learner to serve a read", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		_, err := learner.Client().Get(ctx, "k/", clientv3.WithSerializable(), clientv3.WithCountOnly())
		return err
	})
	retryEtcdctl(first, "member", "promote", hexID(learner, first))
	learner.AwaitReady()
	s.checkPauses("a learner, promoted")

	addMember(t, first, false).AwaitReady()
	awaitVoters(t, g)
	s.checkPauses("one more")

	// Move leadership to the third member, which then removes itself. Then remove the newest member.
	etcdctl := toolPath(t, "etcdctl")
	removed := g.Members[2]
	testkit.UntilNoError(t, serveTimeout, "leadership to move", func() error {
		args := []string{"--endpoints", first.ClientURL() + "," + removed.ClientURL() + "," + g.Members[1].ClientURL() + "," + learner.ClientURL() + "," + g.Members[4].ClientURL()}
		out, err := first.Ctl(etcdctl, append(args, "move-leader", hexID(removed, first))...)
		if err == nil && !strings.Contains(out, "Leadership transferred from ") {
			t.Errorf("etcdctl prints %s", out)
		}
		return err
	})
	s.checkPauses("leadership handed over")

	out := retryEtcdctl(removed, "member", "remove", hexID(removed, first))
	if !strings.Contains(out, "removed from cluster") {
		t.Errorf("etcdctl prints %s", out)
	}
	s.checkPauses("the leader removed")
	if code := removed.Proc.AwaitExit(serveTimeout); code != 0 {
		t.Errorf("the removed leader exited with %d", code)
	}
	wantContains(t, removed.Name, removed.Proc.Output(), "the member has been permanently removed from the cluster", "the data-dir used by this member must be removed.")

	last := g.Members[4]
	retryEtcdctl(first, "member", "remove", hexID(last, first))
	if code := last.Proc.AwaitExit(serveTimeout); code != 0 {
		t.Errorf("the removed member exited with %d", code)
	}
	s.checkPauses("another one removed")
	awaitRefusal(t, last.Launch(), "--data-dir", last.DataDir, "permanently removed", "conclave member add "+last.Name)

	g.Members = []*member{first, g.Members[1], learner}
	s.Stop()
	for _, m := range g.Members {
		s.Acknowledged().Verify(t, m.Name, m.Client())
	}
	wantSameMemberList(g)
	wantSameOnDisk(t, g)
	t.Logf("%d writes, none failed", len(s.Acknowledged()))
}

// A dead member's place is taken by a new one, which finds the others by DNS.
func TestMembers_replaceDeadByDNS(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3, true)
	dns := serveZoneOnLoopback(t, zoneOf(g))
	findByDNS(g, dns)
	g.Launch(longElection)
	g.AwaitReady()
	awaitCertificates(g)

	first := g.Members[0]
	dead := g.Members[2]
	s := newSteadyLoad(t, first)

	dead.Proc.Kill()
	id := hexID(dead, first)
	retryEtcdctl(first, "member", "remove", id)
	s.checkPauses("the dead one removed")

	g.Members = g.Members[:2]
	fresh := g.Add()
	fresh.Host = fresh.Name + ".example.com"
	retryEtcdctl(first, "member", "add", fresh.Name, "--peer-urls", fresh.PeerURL())
	dns.publish(t, zoneOf(g), 2)
	fresh.Launch("--initial-cluster-state", "existing", longElection)
	fresh.AwaitReady()
	s.checkPauses("the new one added")

	s.Stop()
	for _, m := range g.Members {
		s.Acknowledged().Verify(t, m.Name, m.Client())
	}
	wantSameMemberList(g)

	// The dead member restarts, and its error says that it was removed.
	awaitRefusal(t, dead.Launch(), "permanently removed from the cluster", "member m3 ("+id+")")
	if _, err := os.Stat(dead.DataDir); err != nil {
		t.Errorf("its directory: %v", err)
	}
}

// etcdctlStep is one call of etcdctl on both clusters.
type etcdctlStep struct {
	args  []string
	retry bool // retry while the cluster is too new to accept the change
	want  string
}

// etcdctlCluster is a cluster that the test runs etcdctl against.
type etcdctlCluster struct {
	*group
	ids map[string]string // of members, by name
}

// run calls etcdctl on the first member. NAME.id in args stands for an ID, NAME.peer for a peer URL; in the output
// the reverse.
func (p *etcdctlCluster) run(t *testing.T, step etcdctlStep) string {
	t.Helper()
	args := slices.Clone(step.args)
	for i := range args {
		for name, id := range p.ids {
			args[i] = strings.ReplaceAll(args[i], name+".id", id)
		}
		for _, m := range p.Members {
			args[i] = strings.ReplaceAll(args[i], m.Name+".peer", m.PeerURL())
		}
	}

	var out string
	testkit.UntilNoError(t, 30*time.Second, strings.Join(args, " "), func() error {
		var err error
		out, err = p.Members[0].Ctl(toolPath(t, "etcdctl"), args...)
		if err != nil && step.retry && strings.Contains(out, "unhealthy cluster") {
			return err
		}
		return nil
	})

	if m := regexp.MustCompile(`Member +([0-9a-f]+) added`).FindStringSubmatch(out); m != nil {
		p.ids[args[2]] = m[1]
	}
	return p.normalize(out)
}

var (
	clusterPattern = regexp.MustCompile(`cluster +[0-9a-f]+`)
	memberPattern  = regexp.MustCompile(`Member +`)
	warningLine    = regexp.MustCompile(`(?m)^\{.*\n`)
)

// normalize replaces IDs and URLs with placeholders and sorts the lines, so that the outputs of two clusters are comparable.
func (p *etcdctlCluster) normalize(out string) string {
	out = warningLine.ReplaceAllString(out, "") // the client's own log
	for name, id := range p.ids {
		out = strings.ReplaceAll(out, id, name+".id")
	}
	for _, m := range p.Members {
		out = strings.ReplaceAll(out, m.PeerURL(), m.Name+".peer")
		out = strings.ReplaceAll(out, m.ClientURL(), m.Name+".client")
	}
	out = memberPattern.ReplaceAllString(clusterPattern.ReplaceAllString(out, "cluster ID"), "Member ")

	lines := strings.Split(out, "\n")
	slices.Sort(lines) // members are listed by ID
	for i, line := range lines {
		if list, ok := strings.CutPrefix(line, "ETCD_INITIAL_CLUSTER="); ok {
			pairs := strings.Split(strings.Trim(list, `"`), ",")
			slices.Sort(pairs)
			lines[i] = "ETCD_INITIAL_CLUSTER=" + strings.Join(pairs, ",")
		}
	}
	return strings.Join(lines, "\n")
}

func etcdctlStepOf(want, text string) etcdctlStep {
	return etcdctlStep{args: strings.Fields(text), want: want}
}

// earlySteps returns commands for a member that has just started. For five seconds it refuses to add members or remove
// voters.
func earlySteps() []etcdctlStep {
	return []etcdctlStep{
		etcdctlStepOf("unhealthy cluster", "member add early --peer-urls=http://127.0.0.1:1"),
		etcdctlStepOf("unhealthy cluster", "member add early --learner --peer-urls=http://127.0.0.1:1"),
		etcdctlStepOf("unhealthy cluster", "member remove m2.id"),
	}
}

// etcdctlSteps returns a sequence of member commands for three members. Each builds on the previous ones.
func etcdctlSteps() []etcdctlStep {
	line := etcdctlStepOf
	addWithRetry := line("added as learner", "member add l1 --learner --peer-urls=http://127.0.0.1:2")
	addWithRetry.retry = true

	return []etcdctlStep{
		line("member not found", "member promote 1234"),
		line("can only promote a learner member", "member promote m2.id"),
		line("started", "member list"),
		addWithRetry,
		line("too many learner members", "member add l2 --learner --peer-urls=http://127.0.0.1:3"),
		line("Peer URLs already exists", "member add twin --peer-urls=m1.peer"),
		line("in sync with leader", "member promote l1.id"),
		line("member not found", "member update 1234 --peer-urls=http://127.0.0.1:9"),
		line("updated in", "member update l1.id --peer-urls=http://127.0.0.1:4"),
		line("Peer URLs already exists", "member update l1.id --peer-urls=m1.peer"),
		line("Peer URLs already exists", "member add twin --peer-urls=http://127.0.0.1:9,http://127.0.0.1:4"),
		line("updated in", "member update m2.id --peer-urls=m2.peer"),
		line("127.0.0.1:4", "member list"),
		line("member not found", "member remove 1234"),
		line("removed from", "member remove l1.id"),
		line("member not found", "member remove l1.id"),
		line("member not found", "member promote l1.id"),
		line("member not found", "member update l1.id --peer-urls=http://127.0.0.1:4"),
		line("added to", "member add v1 --peer-urls=http://127.0.0.1:6,http://127.0.0.1:5"),
		line("unstarted", "member list"),
		line("added to", "member add v2 --peer-urls=http://127.0.0.1:7"),
		line("not enough started members", "member add v3 --peer-urls=http://127.0.0.1:8"),
		line("not enough started members", "member remove m2.id"),
		line("can only promote a learner member", "member promote v1.id"),
		line("removed from", "member remove v2.id"),
		line("removed from", "member remove v1.id"),
		line("bad leader transferee", "move-leader 1234"),
		line("URL address does not have the form", "member update m2.id --peer-urls=http://a"),
	}
}

// Real etcdctl gets the same responses from conclave as from etcd.
func TestMembers_sameAnswersAsEtcd(t *testing.T) {
	t.Parallel()
	ours := &etcdctlCluster{group: newGroup(t, 3, false)}
	theirs := &etcdctlCluster{group: newGroup(t, 3, false)}
	theirs.Program = toolPath(t, "etcd")
	both := []*etcdctlCluster{ours, theirs}

	for _, p := range both {
		p.Launch()
	}
	for _, p := range both {
		p.AwaitReady()
		p.ids = map[string]string{}
		awaitVoters(t, p.group)
		for _, m := range p.Members {
			p.ids[m.Name] = hexID(m, p.Members[0])
		}
	}

	earlyOutputs := map[*etcdctlCluster][]string{}
	for _, p := range both {
		p.Members[0].Proc.Stop()
		p.Members[0].Launch()
		p.Members[0].AwaitReady()
		for _, step := range earlySteps() {
			earlyOutputs[p] = append(earlyOutputs[p], p.run(t, step))
		}
		p.moveLeader(t, p.Members[0])
	}

	compare := func(step etcdctlStep, got, want string) {
		if got != want || !strings.Contains(got, step.want) {
			t.Errorf("%s: want %q in\nconclave: %s\netcd:     %s", strings.Join(step.args, " "), step.want, got, want)
		}
	}
	for i, step := range earlySteps() {
		compare(step, earlyOutputs[ours][i], earlyOutputs[theirs][i])
	}
	for _, step := range etcdctlSteps() {
		compare(step, ours.run(t, step), theirs.run(t, step))
	}
	if t.Failed() {
		return
	}

	// With one of three members down, no other member can be removed or added until the dead one is removed.
	for _, p := range both {
		p.Members[2].Proc.Stop()
		testkit.UntilNoError(t, 10*time.Second, "the stop to be noticed", func() error {
			out, err := p.Members[0].Ctl(toolPath(t, "etcdctl"), "member", "remove", p.ids["m2"])
			if err == nil || !strings.Contains(out, "unhealthy cluster") {
				return fmt.Errorf("removal of the second: %s", out)
			}
			return nil
		})
	}

	for _, step := range []etcdctlStep{
		{args: []string{"member", "add", "v3", "--peer-urls=http://127.0.0.1:8"}, want: "unhealthy cluster"},
		{args: []string{"member", "remove", "m2.id"}, want: "unhealthy cluster"},
		{args: []string{"member", "remove", "m3.id"}, want: "removed from"},
		{args: []string{"member", "list"}, want: "m2"},
	} {
		compare(step, ours.run(t, step), theirs.run(t, step))
	}
}

// moveLeader transfers leadership to m.
func (p *etcdctlCluster) moveLeader(t *testing.T, m *member) {
	t.Helper()
	var endpoints []string
	for _, each := range p.Members {
		endpoints = append(endpoints, each.ClientURL())
	}
	mustRun(t, p.Dir, toolPath(t, "etcdctl"), "--endpoints", strings.Join(endpoints, ","), "move-leader", p.ids[m.Name])
}
