//go:build linux

package lifecycle_test

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/conclave-kv/conclave/test/testproc"
)

var (
	// announcesRevocations matches the warning that later revocations are lost.
	announcesRevocations = regexp.MustCompile(`(?i)revo[kc]`)
	// completeRevision matches the revision up to which recover says that no write is missing.
	completeRevision = regexp.MustCompile(`(?i)up to revision (\d+)`)
)

func (w *world) backUp(string) {
	b := &backup{cluster: w.cluster.clone(), writes: w.writers.Acknowledged(), evictions: w.evictions}
	b.file = fmt.Sprint(snapshotDir, "/backup", w.newID(), ".db")
	b.domain = w.trustDomain(w.admin)
	b.hasOlderBranches = w.backup != nil && (w.backup.diverged || w.backup.hasOlderBranches)
	for _, h := range w.hostsWhere((*host).isMember) {
		b.keys = append(b.keys, h.key)
	}
	w.sh("mkdir -p %s", snapshotDir)
	w.ctl("", "snapshot", "save", b.file)
	w.backup = b
}

// mayKeepCAs reports whether there is a backup whose CAs no evicted host has.
func (m *model) mayKeepCAs() bool { return m.backup != nil && m.backup.evictions == m.evictions }

// backupHosts returns the hosts whose host keys open the backup.
func (m *model) backupHosts() []*host {
	return m.hostsWhere(func(h *host) bool { return slices.Contains(m.backup.keys, h.key) })
}

// firstHosts returns the given number of hosts, and gives them the secret.
func (w *world) firstHosts(number, secret string) []*host {
	n, err := strconv.Atoi(number)
	must(err)
	w.halt(syscall.SIGKILL, w.hosts...)
	for _, h := range w.hosts[:n] {
		w.prepareToJoin(h)
		w.installSecret(h, secret)
	}
	return w.hosts[:n]
}

func (w *world) restore(size string) {
	secret := w.secret
	if secret == "" {
		secret = w.newSecret()
	}
	hosts := w.firstHosts(size, secret)
	w.restoreOn(hosts)
	w.replaceCAs(w.backup.cluster, secret)
	for _, h := range hosts {
		w.start(h)
	}
}

// restoreThenFormerDatabase restores the backup, and then starts the new member with the old cluster's database file,
// and with one from a second restore.
func (w *world) restoreThenFormerDatabase(string) {
	old := w.endpointHost(nil)
	restored := w.hosts[0]
	w.awaitIncarnation(old)
	index := w.raftIndex(old)
	w.halt(syscall.SIGTERM, old)
	w.sh("mv %s former.db", old.database())

	w.restore("1")
	w.settle()
	w.awaitIncarnation(restored)

	// A database that is ahead of the log would be refused for that reason. The writers may have added a few entries.
	for w.raftIndex(restored) < index+20 {
		w.await(w.writers.put)
	}
	w.expectRefusedWithData(restored, restored.database(), "former.db", "database of another cluster")
	w.settle()

	w.run("", "snapshot", "restore", w.backup.file, "--name", restored.name, "--data-dir", "scratch",
		"--initial-cluster", initialCluster([]*host{restored}), "--initial-advertise-peer-urls", restored.PeerURL)
	w.sh("mv scratch/member/snap/db unused.db; rm -r scratch")
	w.expectRefusedWithData(restored, restored.database(), "unused.db", "database of another cluster")
}

func (w *world) raftIndex(h *host) uint64 {
	var status struct {
		RaftIndex uint64 `json:",string"`
	}
	w.eventually(available, func() error { return w.writers.client.Load().call(h, "maintenance/status", struct{}{}, &status) })
	return status.RaftIndex
}

func (w *world) awaitIncarnation(h *host) {
	w.eventually(available, func() error {
		if w.jsonField(h.identityFile(), "incarnation") == "" {
			return errors.New(h.name + " has no incarnation ID")
		}
		return nil
	})
}

func (w *world) restoreWithSecret(size string) { w.restoreCAs(w.firstHosts(size, w.backup.secret)) }
func (w *world) restoreWithHostKeys(string)    { w.restoreCAs(w.backupHosts()) }

func (w *world) restoreWithRecoveryKey(string) {
	for _, h := range w.hosts {
		w.replaceMachine(h)
	}
	w.restoreCAs(w.hosts[:1], "--recovery-key-file", w.backup.recoveryKey)
}

// restoreWithRevocations restores the data, but keeps the current CAs, secret and revocations.
func (w *world) restoreWithRevocations(string) {
	hosts := w.hostsWhere((*host).up)
	source := fmt.Sprint("source", w.newID())
	w.halt(syscall.SIGTERM, w.hosts...)
	w.sh("mv %s %s", hosts[w.step%len(hosts)].dataDir(), source)
	w.restoreOn(hosts, "--keep-cas", "--revocations-from", source)
	w.sh("rm -r %s", source)
	w.auth = w.auth || w.backup.auth
	w.upgraded = true
	for _, h := range hosts {
		w.start(h)
	}
}

func (w *world) restoreCAs(hosts []*host, startFlags ...string) {
	out := w.restoreOn(hosts, "--keep-cas")
	w.rewind(w.backup.cluster, announcesRevocations.MatchString(out))
	for _, h := range hosts {
		w.dropForeignSecret(h)
	}
	for _, h := range hosts {
		w.start(h, startFlags...)
	}
}

// dropForeignSecret handles a restored host that has received the secret of another trust domain since the backup.
// Its start must be refused, with the advice to use the host key instead.
func (w *world) dropForeignSecret(h *host) {
	if !w.exists(h.secretFile()) {
		return
	}
	secret, err := os.ReadFile(w.path(h.secretFile()))
	must(err)
	if strings.Contains(string(secret), w.backup.domain) {
		return
	}

	w.start(h)
	w.awaitAdvice(h, "start with --cluster-secret-file=")
	w.sh("rm %s", h.secretFile())
}

// restoreOn destroys the cluster, and restores the backup on the hosts.
func (w *world) restoreOn(hosts []*host, flags ...string) (out string) {
	w.halt(syscall.SIGKILL, w.hosts...)
	for _, h := range w.hosts {
		w.wipe(h)
		h.member = false
	}

	w.writers.Rewind(func(testproc.Writes) testproc.Writes { return w.backup.writes })
	w.recoverAdvice = ""
	w.backup.diverged = true
	w.disks = nil
	if w.destination != "" {
		w.abandonedBranches = nil
		w.ambiguousStores = append(w.ambiguousStores, w.source, w.destination)
	}

	w.restoredOn(hosts)
	for _, h := range hosts {
		out = w.run("", append([]string{"snapshot", "restore", w.backup.file, "--name", h.name, "--data-dir", h.dataDir(),
			"--initial-cluster", initialCluster(hosts), "--initial-advertise-peer-urls", h.PeerURL}, flags...)...)
		h.member = true
		h.data = intact
		h.lastKnownState = cluster{}
		h.setInitialCluster(hosts, "new")
	}

	w.seedTarget()
	return out
}

func (m *model) mayRecover() bool {
	n := m.count((*host).hasData)
	return n > 0 && n <= m.size()/2
}

func (w *world) recoverArgs(h *host) []string {
	args := append([]string{"recover", "--yes", "--data-dir", h.dataDir()}, w.secretFlag(h)...)
	if w.destination != "" {
		args = append(args, "--backup-to", w.location(w.destination))
	}
	return args
}

// discoveryFlags has the flags that recover accepts from a member with --discovery-exec.
var discoveryFlags = map[string][]string{"pass": {"--discovery-exec", discoverScript}, "skip": {"--skip-discovery"}}

func (w *world) recoverQuorum(string) {
	if w.autopilot {
		w.recoverWith(discoveryFlags["pass"])
	} else {
		w.recoverWith(nil)
	}
}

// recoverWithoutFlag forgets the discovery flag, and then follows one of the two printed remedies.
func (w *world) recoverWithoutFlag(remedy string) {
	w.halt(syscall.SIGTERM, w.hosts...)
	for _, h := range w.hostsWhere((*host).hasData) {
		if out := w.expectRecoverRefused(h); !strings.Contains(out, discoveryFlags[remedy][0]) {
			fail(available, "recover does not mention %s:\n%s", discoveryFlags[remedy][0], out)
		}
	}
	w.recoverWith(discoveryFlags[remedy])
}

// mayRecoverOutsider reports whether h is a stopped former member that can ask the running cluster.
func (m *model) mayRecoverOutsider(h *host) bool {
	return h.usesDiscovery && !h.member && h.data == stale && !h.started && h.lastKnownState.ca == m.ca && m.quorum()
}

// recoverOutsider tries to recover a former member beside the running cluster.
func (w *world) recoverOutsider(h *host) {
	w.expectRecoverRefused(h)
	w.expectRecoverRefused(h, discoveryFlags["pass"]...)
}

// expectRecoverRefused returns the output of a recover that must fail.
func (w *world) expectRecoverRefused(h *host, flags ...string) string {
	out, err := w.try(append(w.recoverArgs(h), flags...)...)
	if err == nil {
		fail(oneCluster, "recover on %s does not refuse, although the cluster may run on other hosts:\n%s", h.name, out)
	}
	return out
}

// acceptLoss is the flag that recover names if the backups are newer than the survivor.
const acceptLoss = "--ignore-newer-backups"

// recoverWith runs recover on the survivors in turn: it refuses on all but the newest.
func (w *world) recoverWith(flags []string) {
	w.halt(syscall.SIGTERM, w.hosts...)
	survivors := w.hostsWhere((*host).hasData)
	slices.SortStableFunc(survivors, func(a, b *host) int { return cmp.Compare(b.lastKnownState.step, a.lastKnownState.step) })

	var refusals error
	for _, h := range survivors {
		args := append(w.recoverArgs(h), flags...)
		for _, other := range survivors {
			if other != h {
				args = append(args, "--survivor", other.dataDir())
			}
		}

		out, err := w.try(args...)
		if err != nil && strings.Contains(out, acceptLoss) {
			out, err = w.try(append(args, acceptLoss)...)
		}
		if err == nil {
			w.recordRecovery(h, out)
			return
		}
		refusals = errors.Join(refusals, err)
	}

	fail(available, "%v", refusals)
}

func (w *world) recordRecovery(survivor *host, out string) {
	if match := completeRevision.FindStringSubmatch(out); match != nil {
		complete, err := strconv.ParseInt(match[1], 10, 64)
		must(err)
		w.writers.Rewind(func(writes testproc.Writes) testproc.Writes {
			return slices.DeleteFunc(writes, func(wr testproc.Write) bool { return wr.Revision > complete })
		})
	}

	for _, h := range w.hosts {
		if h != survivor {
			w.recordRemoval(h)
		}
	}

	if w.shipped != nil && survivor.lastKnownState.step < w.shipped.step {
		w.abandonBranch()
	}
	w.rewind(survivor.lastKnownState, announcesRevocations.MatchString(out))
	w.seedTarget()
	if w.recoverAdvice = out; w.backup != nil {
		w.backup.diverged = true
	}

	w.start(survivor)
}
