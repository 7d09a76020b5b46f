//go:build linux

package lifecycle_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"

	"github.com/conclave-kv/conclave/test/testproc"
)

// stores is what the operator knows about continuous backup. A store is a directory that all hosts share.
type stores struct {
	destination string // --backup-to; empty until continuous backup is enabled
	source      string // --restore-from: the first destination, because nobody updates the flag
	shipped     *shippedState
	// abandonedBranches are the ends of the branches that a rollback or a recovery has left behind, until a restore chooses.
	abandonedBranches []*shippedState
	// ambiguousStores has the stores in which a cluster that was restored from a file has met its predecessor.
	// Members may report a conflict there, and a restore may ask.
	ambiguousStores []string
}

// A shippedState is a state of the cluster that has reached a store.
type shippedState struct {
	cluster
	writes        testproc.Writes
	evictions     int
	store, branch string
	objects       map[string][sha256.Size]byte // of a rival, by path
}

// diskCopy is the state in a copy of all members' disks.
type diskCopy struct {
	cluster
	writes testproc.Writes
}

// abandonedBranchIn returns the newest rival in one of the stores, or nil.
func (m *model) abandonedBranchIn(stores ...string) *shippedState {
	for _, r := range slices.Backward(m.abandonedBranches) {
		if slices.Contains(stores, r.store) {
			return r
		}
	}
	return nil
}

func (w *world) location(store string) string { return "file://" + w.path(store) + "?shared=true" }

func (w *world) backupFlags(store string) []string {
	return []string{"--backup-to", w.location(store), "--backup-continuous", "--backup-max-loss", "1s"}
}

// moveBackups restarts the members one by one with a new --backup-to.
func (w *world) moveBackups(string) {
	if w.destination = fmt.Sprint("store", w.newID()); w.source == "" {
		w.source = w.destination
	}
	w.sh("mkdir %s", w.destination)
	w.rollingRestart()
}

// backupReport is a member's report of its backups.
type backupReport struct {
	Conflict, Failure string
	Stored            struct{ Name string }
	Continuous        struct {
		Shipping      bool
		Revision      int64 `json:",string"`
		NeedsSnapshot bool  `json:"needs_snapshot"`
		Failure       string
	}
}

// shipperReport returns the report of the member that ships the changes.
func (w *world) shipperReport() (backupReport, error) {
	w.checkRunning()
	errs := errors.New("no member ships the changes")
	for _, h := range w.hostsWhere((*host).up) {
		var report struct{ Backup backupReport }
		err := w.writers.client.Load().call(h, "conclave/debug/raft", struct{}{}, &report)
		if err == nil && report.Backup.Continuous.Shipping {
			return report.Backup, nil
		}
		errs = errors.Join(errs, err)
	}
	return backupReport{}, errs
}

// branchID matches the ID in the name of a snapshot.
var branchID = regexp.MustCompile(`[0-9a-f]{32}`)

// awaitShipped waits until the cluster reports that its destination has all acknowledged writes. The
// last of them must be newer than any other change. The next restore shows whether the report was true.
func (w *world) awaitShipped() (r backupReport) {
	var newest int64
	for _, wr := range w.writers.Acknowledged() {
		newest = max(newest, wr.Revision)
	}

	var branch string
	w.eventually(shipping, func() (err error) {
		if r, err = w.shipperReport(); err != nil {
			return err
		}
		branch = branchID.FindString(r.Stored.Name)
		switch {
		case branch == "" || !w.exists(w.destination+"/"+r.Stored.Name) || r.Continuous.NeedsSnapshot || r.Continuous.Revision < newest:
			return fmt.Errorf("revision %d is not in %s: %+v", newest, w.destination, r)
		case slices.ContainsFunc(w.abandonedBranches, func(rival *shippedState) bool { return rival.branch == branch }):
			return fmt.Errorf("the cluster continues a branch whose changes it lacks: %+v", r)
		}
		return nil
	})

	writes := slices.DeleteFunc(w.writers.Acknowledged(), func(wr testproc.Write) bool { return wr.Revision > r.Continuous.Revision })
	w.shipped = &shippedState{cluster: w.cluster.clone(), writes: writes, evictions: w.evictions, store: w.destination, branch: branch}
	return r
}

// checkBackups runs while the cluster has a quorum.
func (w *world) checkBackups() {
	if w.destination == "" {
		return
	}

	r := w.awaitShipped()
	if w.abandonedBranchIn(w.destination) != nil {
		w.awaitConflict()
	} else if r.Conflict != "" && !slices.Contains(w.ambiguousStores, w.destination) {
		fail(conflicts, "the cluster continues all backups in %s, but reports: %s", w.destination, r.Conflict)
	}

	for _, rival := range w.abandonedBranches {
		for path, sum := range rival.objects {
			if content, err := os.ReadFile(path); err != nil || sha256.Sum256(content) != sum {
				fail(backupsKept, "%s was changed or deleted (read error: %v)", path, err)
			}
		}
	}
}

// awaitConflict returns the conflict that the cluster must report.
func (w *world) awaitConflict() (conflict string) {
	w.eventually(conflicts, func() error {
		r, err := w.shipperReport()
		if conflict = r.Conflict; err == nil && conflict == "" {
			err = fmt.Errorf("%s has changes that the cluster lacks, but it reports no conflict: %+v", w.destination, r)
		}
		return err
	})
	return conflict
}

// abandonBranch notes that the cluster will continue without the last shipment. No member may run.
func (w *world) abandonBranch() {
	rival := w.shipped
	if rival == nil {
		return
	}

	rival.objects = map[string][sha256.Size]byte{}
	paths, err := filepath.Glob(w.path(rival.store + "/conclave-*" + rival.branch + "*"))
	must(err)
	paths = slices.DeleteFunc(paths, func(path string) bool { return filepath.Ext(path) == ".part" }) // interrupted uploads
	for _, path := range paths {
		content, err := os.ReadFile(path)
		must(err)
		rival.objects[path] = sha256.Sum256(content)
	}
	if len(paths) == 0 {
		fail(testError, "%s has no objects of %s", rival.store, rival.branch)
	}
	w.abandonedBranches = append(w.abandonedBranches, rival)
}

// copyDisks takes simultaneous snapshots of all members' virtual machines.
func (w *world) copyDisks(string) {
	members := w.hostsWhere((*host).up)
	w.disks = &diskCopy{w.cluster.clone(), w.writers.Acknowledged()}
	w.freeze(members...)
	for _, h := range members {
		w.sh("rm -rf %s.disk; cp -a --sparse=always %[1]s %[1]s.disk", h.name)
	}
	w.signal(syscall.SIGCONT, members...)
}

// rollBackDisks reverts all members. Only the store can tell them what they have lost.
func (w *world) rollBackDisks(string) {
	members := w.hostsWhere((*host).up)
	disks := w.disks
	w.halt(syscall.SIGKILL, w.hosts...)
	w.abandonBranch()

	w.writers.Rewind(func(testproc.Writes) testproc.Writes { return disks.writes })
	w.rewind(disks.cluster, true)
	w.membershipChanged()
	if w.backup != nil {
		w.backup.diverged = true
	}

	for _, h := range members {
		w.sh("rm -r %s; mv %[1]s.disk %[1]s", h.name)
		w.start(h)
	}
}
