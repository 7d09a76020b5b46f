//go:build linux

package lifecycle_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/conclave-kv/conclave/test/testproc"
)

var (
	// candidate matches a choice in the error of a restore. The first one has the latest backup.
	candidate = regexp.MustCompile(`(?m)^\s+--restore-incarnation (\S+)$`)
	// conflictRemedy matches the choice that brings back what a cluster lacks.
	conflictRemedy = regexp.MustCompile(`restore with --restore-incarnation (([0-9a-f]+)(\.[0-9a-f]+)?)`)
)

const (
	copyFlag, choiceFlag = "--restore-copy", "--restore-incarnation"
	aloneFlag            = "--single-member"
	// drillStore is --backup-to of all drills.
	drillStore = "drills"
)

func (m *model) mayRestoreFrom() bool { return m.destination != "" && m.allUp() && m.secret != "" }

// restoreFrom destroys all disks, and restores with one command per host. Certificates, revocations
// and users stay as they are. The standby may be nil.
func (w *world) restoreFrom(standby *host) {
	hosts := w.hostsWhere((*host).up)
	w.clusterSize = len(hosts)
	if standby != nil {
		w.startStandby(standby)
		hosts = append(hosts, standby)
	}

	if w.step%2 == 0 {
		w.ctl("", "snapshot", "take")
	}
	w.await(w.writers.put)
	w.awaitShipped()

	w.loseEverything(hosts, w.shipped)
	restore := w.startRestore
	if w.step%4 < 2 {
		restore = w.requestRestore
	}
	w.checkChoice(restore(hosts, "--restore-from", w.location(w.source)), w.source, w.destination)
	w.abandonedBranches = nil

	if standby != nil { // any of the hosts can be the standby now, and the model has only voters
		w.await(w.writers.put)
		w.resize(w.size())
	}
}

// mayFollowConflict reports whether the cluster reports a conflict, and the operator can restore any
// branch that it may name.
func (m *model) mayFollowConflict() bool {
	unusable := func(r *shippedState) bool { return r.secret == "" || r.evictions != m.evictions }
	return m.allUp() && m.abandonedBranchIn(m.destination) != nil && !slices.ContainsFunc(m.abandonedBranches, unusable) && !slices.Contains(m.ambiguousStores, m.destination)
}

// followConflict restores the changes that the cluster lacks, by following the remedy in its report.
func (w *world) followConflict(string) {
	hosts := w.hostsWhere((*host).up)
	conflict := w.awaitConflict()
	w.record("# advice: %s", conflict)
	remedy := conflictRemedy.FindStringSubmatch(conflict)
	i := slices.IndexFunc(w.abandonedBranches, func(r *shippedState) bool { return remedy != nil && r.branch == remedy[2] })
	if i < 0 {
		fail(conflicts, "the remedy names no branch with changes that the cluster lacks: %s", conflict)
	}

	w.clusterSize = len(hosts)
	w.loseEverything(hosts, w.abandonedBranches[i])
	if refusal := w.tryRestore(hosts, "--restore-from", w.location(w.source), choiceFlag, remedy[1]); refusal != "" {
		fail(available, "the remedy of the conflict is refused: %s", refusal)
	}
	w.abandonedBranches = nil
}

// loseEverything destroys all disks, and prepares the hosts for a restore that must give a state.
func (w *world) loseEverything(hosts []*host, want *shippedState) {
	w.halt(syscall.SIGKILL, w.hosts...)
	for _, h := range w.hosts {
		w.wipe(h)
	}

	w.writers.Rewind(func(testproc.Writes) testproc.Writes { return want.writes })
	w.rewind(want.cluster, true)
	w.recoverAdvice = ""
	w.disks = nil
	if w.backup != nil {
		w.backup.diverged = true
	}

	w.restoredOn(hosts)
	w.seedTarget()
	for _, h := range hosts {
		w.installSecret(h, w.secret)
		h.data = intact
		h.lastKnownState = cluster{}
		h.setInitialCluster(hosts, "new")
	}
}

// tryRestore starts empty hosts. It returns "" when their cluster serves, or else the error of one that exits.
func (w *world) tryRestore(hosts []*host, flags ...string) (refusal string) {
	for _, h := range hosts {
		w.start(h, flags...)
	}

	w.eventually(available, func() error {
		if i := slices.IndexFunc(hosts, (*host).hasExited); i >= 0 {
			if _, refusal, _ = strings.Cut("\n"+hosts[i].process.Output(), "\nError: "); refusal == "" {
				fail(available, "%s exited: %s", hosts[i].name, testproc.Tail(hosts[i].process.Output(), 2))
			}
			w.halt(syscall.SIGTERM, hosts...)
		} else if !slices.ContainsFunc(hosts, func(h *host) bool { return ready(h, requestTimeout) }) {
			return errors.New("the hosts neither serve nor exit")
		}
		return nil
	})
	return refusal
}

// startRestore adds the flags that the hosts ask for until they serve, and returns all flags. The
// operator takes the first candidate, and knows only whether this is a drill.
func (w *world) startRestore(hosts []*host, flags ...string) []string {
	for {
		refusal := w.tryRestore(hosts, flags...)
		if refusal == "" {
			return flags
		}

		w.record("# advice: %s", strings.Join(strings.Fields(refusal), " "))
		isDrill := slices.Contains(w.extras, hosts[0])
		choice := candidate.FindStringSubmatch(refusal)
		switch {
		case isDrill && !slices.Contains(flags, copyFlag) && strings.Contains(refusal, copyFlag):
			flags = append(flags, copyFlag)
		case choice != nil && !slices.Contains(flags, choiceFlag):
			flags = append(flags, choiceFlag, choice[1])
		default:
			fail(available, "the restore is refused without a remedy that works: %s", refusal)
		}
	}
}

// requestRestore is startRestore with conclave restore on each host, which then starts with its usual flags.
func (w *world) requestRestore(hosts []*host, flags ...string) []string {
	for _, h := range hosts {
		command := slices.Concat([]string{"restore", "--yes"}, w.serverFlags(h))
		out, err := w.try(slices.Concat(command, flags)...)
		if choice := candidate.FindStringSubmatch(out); err != nil && choice != nil && h == hosts[0] {
			flags = append(flags, choiceFlag, choice[1])
			out, err = w.try(slices.Concat(command, flags)...)
		}
		if err != nil && len(hosts) == 1 && strings.Contains(out, aloneFlag) { // the cluster has shrunk since its last snapshot
			out, err = w.try(slices.Concat(command, flags, []string{aloneFlag})...)
		}
		if err != nil {
			fail(available, "the restore is refused without a remedy that works: %s", out)
		}
	}

	if refusal := w.tryRestore(hosts); refusal != "" {
		fail(available, "a restore that was previewed fails at the start: %s", refusal)
	}
	return flags
}

// checkChoice verifies that a restore from some stores has needed a choice only if there was one to make.
func (w *world) checkChoice(flags []string, stores ...string) {
	mixedUp := slices.ContainsFunc(stores, func(s string) bool { return slices.Contains(w.ambiguousStores, s) })
	switch chosen, rival := slices.Contains(flags, choiceFlag), w.abandonedBranchIn(stores...); {
	case !chosen && rival != nil:
		fail(asksToChoose, "the restore did not ask, although branch %s in %s has changes and revocations that the newest lacks", rival.branch, rival.store)
	case chosen && len(w.abandonedBranches) == 0 && !mixedUp:
		fail(asksToChoose, "the restore needed %s, although one branch continues all others", choiceFlag)
	}
}

// drill restores the backups on another host, beside the running cluster. Unless the copy is declared,
// only the first drill may succeed without the flag.
func (w *world) drill(kind string) {
	d := w.newExtra("drill")
	w.sh("mkdir -p %s/etc %s", d.name, drillStore)
	w.installSecret(d, w.secret)
	w.listOnly(d, d)

	// With the original's CAs, the drill also tests the certificates and the revocations.
	flags := append(w.backupFlags(drillStore), "--restore-from", w.location(w.destination), casFlag, keepCAs)
	if w.autopilot {
		flags = append(flags, "--cluster-size", "1")
	}
	if kind == "declared" {
		flags = append(flags, copyFlag)
	}

	earlier := w.drillSnapshots()
	flags = w.startRestore([]*host{d}, flags...)
	w.checkChoice(flags, w.destination)
	if declared := slices.Contains(flags, copyFlag); !declared && earlier > 0 {
		fail(asksToChoose, "a repeated drill did not ask for %s", copyFlag)
	}

	w.eventually(available, func() error { return w.checkHostWrites(d, w.shipped.writes) })
	w.checkTokens(d)
	w.checkCertificates(d)

	w.eventually(shipping, func() error {
		if w.drillSnapshots() == earlier {
			return fmt.Errorf("%s has stored no snapshot", d.name)
		}
		return nil
	})

	w.halt(syscall.SIGKILL, d)
	w.ctl("", "snapshot", "take") // the cluster examines its store now
}

func (w *world) drillSnapshots() int {
	names, err := filepath.Glob(w.path(drillStore + "/conclave-*.db"))
	must(err)
	return len(names)
}

// startStandby starts one host more than the target size, and waits until it serves as a learner.
func (w *world) startStandby(h *host) {
	w.resize(w.size())
	w.replaceMachine(h)
	w.installSecret(h, w.secret)
	h.member = true
	h.data = intact
	w.start(h)
	w.await(w.writers.put)
	h.record = &record{w.lineage, w.hostsWhere((*host).isMember)}
	w.await(w.checkHostRecord)
}
