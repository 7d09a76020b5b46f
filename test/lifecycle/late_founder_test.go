//go:build linux

package lifecycle_test

import (
	"fmt"
	"syscall"
)

// formWithLateFounder lets two of three founders serve, and starts the third afterwards.
func (w *world) formWithLateFounder(string) {
	founders := w.hosts[:3]
	w.prepareFounders(founders)
	for _, h := range founders[:2] {
		w.start(h)
	}

	w.writers.start(w.hosts)
	w.settle()
	w.addUsers()
	w.startLastFounder(founders)
}

// restoreWithLateFounder restores the backup on three hosts, and starts the third once the others serve. Before
// that, the third host runs with its data from before the restore, under the same member ID.
func (w *world) restoreWithLateFounder(string) {
	last := w.hosts[2]
	former := last.dataDir() + ".former"
	w.awaitIncarnation(last)
	w.halt(syscall.SIGTERM, last)
	w.sh("mv %s %s", last.dataDir(), former)

	founders := w.firstHosts("3", w.backup.secret)
	out := w.restoreOn(founders, "--keep-cas")
	w.rewind(w.backup.cluster, announcesRevocations.MatchString(out))
	for _, h := range founders[:2] {
		w.start(h)
	}
	w.settle()

	w.sh("mv %s %[1]s.restored; mv %s %[1]s", last.dataDir(), former)
	w.start(last)
	w.eventually(available, func() error {
		if w.writers.client.Load().read(last) == nil {
			fail(oneCluster, "%s serves with its data from before the restore", last.name)
		}
		if !last.hasExited() {
			return fmt.Errorf("%s neither serves nor exits", last.name)
		}
		return nil
	})
	last.started = false
	w.sh("rm -r %s; mv %[1]s.restored %[1]s", last.dataDir())

	w.startLastFounder(founders)
}

// startLastFounder first restarts the other founders, which must still await it afterwards.
func (w *world) startLastFounder(founders []*host) {
	w.awaitIncarnation(founders[0])
	w.halt(syscall.SIGKILL, founders[:2]...)
	for _, h := range founders {
		w.start(h)
	}
}
