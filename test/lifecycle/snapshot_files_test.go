//go:build linux

package lifecycle_test

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/conclave-kv/conclave/test/testproc"
)

const (
	// snapshotDir has the files of all back-up steps, as the directory of a timer does.
	snapshotDir = "snapshots"
	// revisionMargin is the least amount by which --restore-from raises the revision.
	revisionMargin = 1_000_000_000

	casFlag         = "--restore-cas"
	keepCAs, newCAs = "keep", "new"

	fileRemedy  = "set --restore-from to the file that you want"
	fileWarning = "--restore-from names a single snapshot file"
)

// outdatedRemedy matches the choice of a snapshot that a store or a host record shows to be out of date.
var outdatedRemedy = regexp.MustCompile(`(?m)--restore-incarnation (\S+)$`)

func (b *backup) state() shippedState {
	return shippedState{cluster: b.cluster, writes: b.writes, evictions: b.evictions}
}

func (m *model) mayRestoreFromFile(cas string) bool {
	if m.backup == nil || !m.allUp() {
		return false
	}
	if cas == newCAs {
		return true
	}
	return m.mayKeepCAs() && m.backup.secret != ""
}

// mayRestoreFromDirectory requires, with continuous backup, that the store continues all files.
func (m *model) mayRestoreFromDirectory(cas string) bool {
	if m.backup == nil || m.destination == "" {
		return m.mayRestoreFromFile(cas)
	}
	sameCluster := !m.backup.diverged && !m.backup.hasOlderBranches
	oneBranch := len(m.abandonedBranches) == 0 && len(m.ambiguousStores) == 0
	return sameCluster && oneBranch && m.mayRestoreFrom()
}

func (w *world) restoreFromFile(cas string) { w.restoreSnapshot(w.backup.file, cas) }

// restoreFromDirectory must give the newest file, unless --backup-to has a newer state.
func (w *world) restoreFromDirectory(cas string) {
	if w.destination == "" {
		w.restoreSnapshot(snapshotDir, cas)
		return
	}
	hosts := w.prepareRestore(*w.shipped, cas)
	w.checkChoice(w.startRestore(hosts, "--restore-from", w.path(snapshotDir), casFlag, cas), w.destination)
}

func (m *model) mayRestoreOverOldData(string) bool {
	continuesBackup := m.backup != nil && !m.backup.diverged && m.backup.upgraded
	return continuesBackup && m.allUp() && m.secret != "" && m.destination == ""
}

// restoreOverOldData restores the snapshot file on hosts that still have their data. That loses the later writes,
// but certificates, revocations and keys stay as they are.
func (w *world) restoreOverOldData(string) {
	hosts := w.hostsWhere((*host).up)
	writeAfterBackup := newestWrite(w.writers.Acknowledged())
	w.halt(syscall.SIGKILL, w.hosts...)

	w.writers.Rewind(func(testproc.Writes) testproc.Writes { return w.backup.writes })
	w.auth = w.auth || w.backup.auth
	w.clusterSize = len(hosts)
	w.recoverAdvice = ""
	w.backup.diverged = true
	w.disks = nil
	w.restoredOn(hosts)
	w.seedTarget()
	for _, h := range hosts {
		w.installSecret(h, w.secret)
		h.hasCopy = false
		h.clone = nil
		h.lastKnownState = cluster{}
		h.setInitialCluster(hosts, "new")
	}

	w.requestRestore(hosts, "--restore-from", w.path(w.backup.file), casFlag, keepCAs)
	w.settle()
	w.checkSnapshotState(writeAfterBackup)
}

// prepareRestore destroys all disks, and returns the hosts that must restore a state. New CAs get a new secret.
func (w *world) prepareRestore(want shippedState, cas string) []*host {
	hosts := w.hostsWhere((*host).up)
	w.clusterSize = len(hosts)
	if cas == keepCAs {
		w.loseEverything(hosts, &want)
		return hosts
	}
	want.secret = w.newSecret()
	w.loseEverything(hosts, &want)
	w.replaceCAs(want.cluster, want.secret)
	return hosts
}

// restoreSnapshot restores from a file or a directory that must give exactly the state of the newest backup.
func (w *world) restoreSnapshot(source, cas string) {
	writeAfterBackup := newestWrite(w.writers.Acknowledged())
	diverged := w.backup.diverged
	source, flags := w.startFromSnapshot(w.prepareRestore(w.backup.state(), cas), source, cas)
	switch chosen := slices.Contains(flags, choiceFlag); {
	case !slices.Contains(flags, casFlag):
		fail(revocation, "the restore did not ask for %s, although a file cannot have the later revocations", casFlag)
	case !chosen && w.destination != "":
		fail(asksToChoose, "the restore did not ask, although %s has changes that the file lacks", w.destination)
	case chosen && w.destination == "" && !diverged:
		fail(asksToChoose, "the restore needed %s, although the file is the newest backup of the hosts' cluster", choiceFlag)
	}

	// The choice abandons only the branches at --backup-to that are known to be related to the file.
	w.abandonedBranches = nil
	if w.source != w.destination {
		w.ambiguousStores = append(w.ambiguousStores, w.source)
	}
	if w.destination != "" && diverged {
		w.ambiguousStores = append(w.ambiguousStores, w.destination)
	}

	w.settle()
	w.checkSnapshotState(writeAfterBackup)
	w.awaitStatus(fileWarning, source != snapshotDir)
}

// startFromSnapshot follows the hosts' remedies until they serve, and returns the final source and flags.
func (w *world) startFromSnapshot(hosts []*host, source, cas string) (_ string, flags []string) {
	for {
		refusal := w.tryRestore(hosts, append([]string{"--restore-from", w.path(source)}, flags...)...)
		if refusal == "" {
			return source, flags
		}

		advice := strings.Join(strings.Fields(refusal), " ")
		w.record("# advice: %s", advice)
		switch choice := outdatedRemedy.FindStringSubmatch(refusal); {
		case source == snapshotDir && w.backup.hasOlderBranches && strings.Contains(advice, fileRemedy):
			source = w.backup.file
		case choice != nil && !slices.Contains(flags, choiceFlag):
			flags = append(flags, choiceFlag, choice[1])
		case strings.Contains(advice, casFlag+" "+cas) && !slices.Contains(flags, casFlag):
			flags = append(flags, casFlag, cas)
		default:
			fail(available, "the restore is refused without a remedy that works: %s", refusal)
		}
	}
}

// checkSnapshotState verifies that the revision was raised, and that a write from after the backup is gone.
func (w *world) checkSnapshotState(writeAfterBackup testproc.Write) {
	backupRevision := newestWrite(w.backup.writes).Revision
	currentRevision := newestWrite(w.writers.Acknowledged()).Revision
	if currentRevision < backupRevision+revisionMargin {
		fail(exactState, "the revision is %d, and was %d before the backup", currentRevision, backupRevision)
	}
	w.await(func(h *host) error {
		keys, err := w.writers.client.Load().keys(h)
		if keys[writeAfterBackup.Key] {
			fail(exactState, "%s has %s, which was written after the backup", h.name, writeAfterBackup.Key)
		}
		return err
	})
}

func newestWrite(writes testproc.Writes) testproc.Write {
	return slices.MaxFunc(writes, func(a, b testproc.Write) int { return cmp.Compare(a.Revision, b.Revision) })
}
