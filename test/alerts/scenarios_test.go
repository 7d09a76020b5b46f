package alerts

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/released"
	"github.com/conclave-kv/conclave/test/faultdisk"
	"github.com/conclave-kv/conclave/test/testproc"
)

// A scenario forms a cluster, and does something to it.
type scenario struct {
	name    string
	members int
	run     func(*cluster) (repair func())
	fires   string // matches the alert, with its code if it has one; empty if none may fire
}

var scenarios = []scenario{
	{"killed", 3, kill, "ConclaveMemberDown"},
	{"pending", 3, func(c *cluster) func() { return loseTargets(c, 1) }, "ConclaveQuorumAtRisk"},
	{"all-pending", 1, func(c *cluster) func() { return loseTargets(c, 1) }, "ConclaveClusterMissing"},
	{"isolated", 3, isolate, "ConclaveNoLeader"},
	{"crashing", 3, crashInALoop, "ConclaveUnhealthy:member-unreachable"},
	{"disks-hang", 3, hangDisks, "ConclaveUnavailable:quorum-stalled|ConclaveQuorumAtRisk"}, // members exit after a minute
	{"disk-full", 1, fillDisk, "ConclaveDiskFull"},
	{"no-inodes", 1, useUpInodes, "ConclaveUnhealthy:inodes-exhausted"},
	{"quota-full", 1, fillQuota, "ConclaveAlarm|ConclaveQuotaNearlyFull"}, // the alarm may clear at once
	{"backups-fail", 1, breakBackups, "ConclaveBackupLagging"},
	{"voter-killed", 5, killBesideStandbys, "ConclaveQuorumAtRisk"},
	{"leaders-killed", 3, killLeaders, "ConclaveLeaderChanges"},
	{"secret-exposed", 1, exposeSecret, "ConclaveRestartBlocked"},
	{"standby-stopped", 4, stopStandby, "ConclaveMemberDown"},
	{"ca-expired", 1, expireCA, "ConclaveUnhealthy:client-ca-expired"},

	{"healthy", 1, scrapeCandidate, ""},
	{"rolling-restart", 3, func(c *cluster) func() { c.form(); c.replacePods(); return nil }, ""},
	{"leaders-restarted", 3, restartLeaders, ""},
	{"upgrade", 3, upgrade, ""},
	{"shrink", 4, shrink, ""},
	{"real-etcd", 3, etcdWithoutQuorum, ""},
}

func kill(c *cluster) (repair func()) {
	c.form()
	c.Members[2].Proc.Kill()
	return c.launchStopped
}

// loseTargets stops the last n members, whose targets disappear like those of pods without an address.
func loseTargets(c *cluster, n int) (repair func()) {
	c.form()
	left := len(c.Members) - n
	c.Kill(c.Members[left:]...)
	c.scrape(c.Members[:left]...)
	return func() { c.scrape(c.Members...) }
}

// isolate cuts a member off from its peers. The firewall tells its connections by their group.
func isolate(c *cluster) (repair func()) {
	const group = "4242"
	m := c.Members[2]
	c.wrapper[m] = []string{"setpriv", "--regid", group, "--clear-groups", "--pdeathsig", "keep"}
	c.form()

	rules := fmt.Sprintf(`table inet isolated { chain out { type filter hook output priority 0; `+
		`tcp dport %s drop; meta skgid %s tcp dport { %s, %s } drop; }; }`, m.PeerPort, group, c.Members[0].PeerPort, c.Members[1].PeerPort)
	c.run("nft", rules)
	return func() { c.run("nft", "delete table inet isolated") }
}

// crashInALoop lets a member run for two of every ten seconds, so that some scrapes succeed.
func crashInALoop(c *cluster) (repair func()) {
	c.form()
	m := c.Members[2]

	ctx, stop := context.WithCancel(c.t.Context())
	var crashes sync.WaitGroup
	c.t.Cleanup(crashes.Wait)
	crashes.Go(func() {
		for m.Proc.Kill(); wait.For(ctx, 8*time.Second); m.Proc.Kill() {
			c.launch(m)
			wait.For(ctx, 2*time.Second)
		}
	})
	return func() {
		stop()
		crashes.Wait()
	}
}

func hangDisks(c *cluster) (repair func()) {
	top, err := testproc.Repository()
	testkit.Must(c.t, err)
	program, err := faultdisk.Build(c.t.Context(), top, c.t.TempDir())
	testkit.Must(c.t, err)

	mountpoint := c.t.TempDir()
	disk, err := faultdisk.Start(program, c.t.TempDir(), mountpoint)
	testkit.Must(c.t, err)
	c.t.Cleanup(func() { testkit.Must(c.t, disk.Close()) })
	do := func(command string) {
		_, err := disk.Do(command)
		testkit.Must(c.t, err)
	}

	for _, m := range c.Members {
		m.DataDir = filepath.Join(mountpoint, m.Name)
	}
	c.form()
	c.t.Cleanup(func() { do("release") }) // or else the members cannot be killed
	do("hang all")
	return func() { do("release") }
}

// formOnOwnDisk forms a cluster of one member with a file system of its own.
func (c *cluster) formOnOwnDisk() (mountpoint string) {
	mountpoint = c.t.TempDir()
	c.run("mount", "-t", "tmpfs", "-o", "size=4g,nr_inodes=2000", "none", mountpoint)
	c.t.Cleanup(func() { c.run("umount", "--lazy", mountpoint) })

	c.Members[0].DataDir = filepath.Join(mountpoint, "data")
	c.form()
	return mountpoint
}

func fillDisk(c *cluster) (repair func()) {
	mountpoint := c.formOnOwnDisk()
	c.run("mount", "-o", "remount,size=256m", mountpoint)
	filler := filepath.Join(mountpoint, "filler")
	c.run("sh", "-c", `fallocate -l $(($(df --output=avail -B1 "$0" | tail -1) - 50000000)) "$1"`, mountpoint, filler)
	return func() { c.run("mount", "-o", "remount,size=4g", mountpoint) }
}

func useUpInodes(c *cluster) (repair func()) {
	dir := filepath.Join(c.formOnOwnDisk(), "cache")
	err := os.Mkdir(dir, 0o700)
	for i := 0; err == nil; i++ {
		err = os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), nil, 0o600)
	}
	return func() { testkit.Must(c.t, os.RemoveAll(dir)) }
}

func fillQuota(c *cluster) (repair func()) {
	c.flags = []string{"--quota-backend-bytes", fmt.Sprint(8 << 20)}
	c.form()

	client := c.Client()
	value := strings.Repeat("v", 1<<20)
	testkit.Until(c.t, "a write to be refused", func() bool {
		_, err := client.Put(c.t.Context(), fmt.Sprint("large/", time.Now().UnixNano()), value)
		return err != nil
	})
	return func() {
		c.Members[0].Run(c.Program, "del", "--prefix", "large/")
		resp, err := client.Get(c.t.Context(), "large")
		testkit.Must(c.t, err)
		_, _ = client.Compact(c.t.Context(), resp.Header.Revision) // the member may have compacted already
	}
}

func breakBackups(c *cluster) (repair func()) {
	share := c.t.TempDir()
	c.flags = []string{"--backup-to", "file://" + share + "?shared=true", "--backup-continuous"}
	c.form()
	c.await("the first backup", func() bool { return strings.Contains(c.status(), "restorable to") })

	testkit.Must(c.t, os.Rename(share, share+".away"))
	return func() { testkit.Must(c.t, os.Rename(share+".away", share)) }
}

// expireCA restarts a member after its company's CA has expired.
func expireCA(c *cluster) (repair func()) {
	c.Secret = filepath.Join(c.Dir, "cluster.secret")
	c.run(c.Program, "cluster-secret", "new", "--out", c.Secret)
	c.form()

	m := c.Members[0]
	onHost := func(args ...string) {
		testproc.Retry(c.t, c.Dir, "", slices.Concat([]string{c.Program}, args, []string{"--data-dir", m.DataDir, "--cluster-secret-file", c.Secret})...)
	}
	m.Run(c.Program, "user", "add", "admin", "--role", "root", "--no-password")
	renewAdmin := func() { onHost("cert", "issue", "admin", "--out", c.Admin, "--force") }

	c.run(c.Program, "cert", "ca", "init", "--dir", "company", "--csr")
	c.run("sh", "-ec", `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650 -subj /CN=company \
		-addext keyUsage=critical,keyCertSign,cRLSign -keyout root.key -out root.pem
		openssl x509 -req -in company/ca.csr -CA root.pem -CAkey root.key -days 200 -copy_extensions copy -out signed.pem`)
	c.run(c.Program, "cert", "ca", "import", "--dir", "company", "signed.pem", "root.pem")
	m.Retry("", c.Program, "cert", "ca", "rotate", "--ca-dir", "company")
	renewAdmin()
	m.Run(c.Program, "cert", "ca", "retire", "--yes")

	m.Proc.Stop()
	c.Program = testproc.ShiftClock(c.t, c.Program, 201*24*time.Hour)
	c.launch(m)
	return func() {
		onHost("cert", "ca", "rotate")
		renewAdmin()
		m.Retry("", c.Program, "cert", "ca", "retire", "--yes")
	}
}

// formWithStandbys forms a cluster of three voters, and adds the other members as learners.
func (c *cluster) formWithStandbys() {
	all := c.Members
	c.Members = all[:3]
	c.flags = []string{"--max-learners", fmt.Sprint(len(all) - 3)}
	c.form()

	c.flags = append(c.flags, "--initial-cluster-state", "existing")
	for _, m := range all[3:] {
		c.Members[0].Retry("", c.Program, "member", "add", m.Name, "--learner", "--peer-urls", m.PeerURL())
		c.Members = append(c.Members, m)
		c.launch(m)
		c.await(m.Name+" to join", c.healthy)
	}
	c.scrape(all...)
	c.awaitReports()
}

func killBesideStandbys(c *cluster) (repair func()) {
	c.formWithStandbys()
	c.Members[2].Proc.Kill()
	return c.launchStopped
}

func stopStandby(c *cluster) (repair func()) {
	c.formWithStandbys()
	c.Members[3].Proc.Stop()
	return func() {
		c.checkNever("ConclaveQuorumAtRisk")
		c.launchStopped()
	}
}

// replaceLeaders stops the leader five times, and starts it again.
func (c *cluster) replaceLeaders(stop func(*testproc.Member)) {
	c.form()
	for range 5 {
		leader := c.AwaitLeader()
		stop(leader)
		c.AwaitLeader(c.Others(leader)...)
		c.launch(leader)
		leader.AwaitReady()
		time.Sleep(2 * scrapeInterval) // a restart resets the counters
	}
}

func killLeaders(c *cluster) (repair func()) {
	c.staysHealthy = true
	c.replaceLeaders(func(m *testproc.Member) { m.Proc.Kill() })
	return func() {}
}

func restartLeaders(c *cluster) (repair func()) {
	c.replaceLeaders(func(m *testproc.Member) { m.Proc.Stop() })
	return nil
}

func exposeSecret(c *cluster) (repair func()) {
	c.staysHealthy = true
	c.Secret = filepath.Join(c.Dir, "cluster.secret")
	c.run(c.Program, "cluster-secret", "new", "--out", c.Secret)
	c.form()

	c.run("chmod", "644", c.Secret)
	c.await("the status to name the file", func() bool { return strings.Contains(c.status(), "chmod 600 "+c.Secret) })
	c.Members[0].Run(c.Program, "status") // it still exits with 0
	return func() { c.run("chmod", "600", c.Secret) }
}

// scrapeCandidate adds a target that never responds, like a host that autopilot has not admitted.
func scrapeCandidate(c *cluster) (repair func()) {
	c.form()
	c.prometheus.setTargets(c.t, c.namespace, c.metrics[c.Members[0]], testkit.Addr(c.t))
	return nil
}

// replacePods restarts one member after the other. Each has no target while it is away.
func (c *cluster) replacePods() {
	for _, m := range c.Members {
		c.scrape(c.Others(m)...)
		m.Proc.Stop()
		time.Sleep(22 * time.Second) // until its successor is scheduled; three of these take over a minute
		c.launch(m)
		c.scrape(c.Members...)
		m.AwaitReady()
	}
}

func upgrade(c *cluster) (repair func()) {
	c.Program = released.Latest.Binary(c.t)
	c.form()
	c.Program = testproc.Binary(c.t)
	c.replacePods()
	return nil
}

func shrink(c *cluster) (repair func()) {
	c.form()
	c.awaitReports()

	last := c.Members[len(c.Members)-1]
	c.Members[0].Retry("", c.Program, "member", "remove", last.Name)
	last.Proc.Kill() // its target stays
	return nil
}

func etcdWithoutQuorum(c *cluster) (repair func()) {
	c.Program = testproc.Tool(c.t, "etcd")
	c.form()
	c.Kill(c.Members[1:]...)
	return nil
}

func (c *cluster) run(argv ...string) {
	c.t.Helper()
	testproc.Run(c.t, c.Dir, argv...)
}
