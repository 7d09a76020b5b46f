//go:build linux

package lifecycle_test

import (
	"errors"
	"syscall"
)

// rollBackVolume simulates restoring a volume snapshot: the data directory reverts to its state before the last start,
// while the host record stays current. With autopilot, the member rejoins automatically. Otherwise it exits and
// prints recovery commands, which the test runs. In both cases it must get a new member ID.
func (w *world) rollBackVolume(h *host) {
	oldID := w.memberID(h)
	w.awaitIncarnation(h)
	w.halt(syscall.SIGTERM, h)
	w.sh("cp -a --sparse=always %s %[1]s.earlier", h.dataDir())
	w.restartAndRecord(h, h.dataDir())
	w.halt(syscall.SIGTERM, h)
	w.sh("rm -r %s; mv %[1]s.earlier %[1]s", h.dataDir())

	if w.autopilot {
		w.join(h, false)
	} else {
		w.expectStartRefused(h, outOfDateMessage)
		w.followDirectoryAdvice(h)
	}

	w.settle()
	if w.memberID(h) == oldID {
		fail(durable, "%s votes under its old ID after a rollback", h.name)
	}
}

// restartAndRecord starts a stopped member, and waits until its host has recorded that start.
func (w *world) restartAndRecord(h *host, dir string) {
	w.start(h, "--data-dir", dir)
	w.settle()
	w.eventually(available, func() error {
		if w.jsonField(h.recordFile(), "start_count") != w.jsonField(dir+"/member/identity.json", "start_count") {
			return errors.New("the host record's start_count differs from the data directory's")
		}
		return nil
	})
}

// moveDirectory moves a member's data directory to another path and back. Each time, the member must start
// with no change other than --data-dir.
func (w *world) moveDirectory(h *host) {
	moved := h.dataDir() + ".moved"
	w.halt(syscall.SIGTERM, h)
	w.sh("mv %s %s", h.dataDir(), moved)
	w.restartAndRecord(h, moved)
	w.halt(syscall.SIGTERM, h)
	w.sh("mv %s %s", moved, h.dataDir())
	w.restartAndRecord(h, h.dataDir())
}

// stoppedForeignMember forms a separate single-member cluster, stops it, and returns its host.
func (w *world) stoppedForeignMember(h *host) *host {
	foreign := w.newForeignMember(h)
	w.startForeignMember(foreign)
	w.awaitReady(foreign)
	w.awaitIncarnation(foreign)
	w.halt(syscall.SIGTERM, foreign)
	return foreign
}

// startWithForeignDatabase checks that a member refuses to start with another cluster's database file.
func (w *world) startWithForeignDatabase(h *host) {
	w.awaitIncarnation(h)
	w.expectRefusedWithData(h, h.database(), w.stoppedForeignMember(h).database(), "database of another cluster")
}

// startWithForeignLog checks that a member refuses to start with another cluster's Raft log.
func (w *world) startWithForeignLog(h *host) {
	const walDir = "/member/wal"
	w.expectRefusedWithData(h, h.dataDir()+walDir, w.stoppedForeignMember(h).dataDir()+walDir, "belongs to another data directory")
}
