//go:build linux

package lifecycle_test

import (
	"errors"
	"syscall"
)

// rollBackVolume returns a member's data directory, but not its host record, to before its last start. Autopilot
// heals that. Without it, the member exits with a remedy. Either way, it gets a new ID.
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
		w.refusedStart(h, outOfDate)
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

// moveDirectory runs a member from another path, and moves it back. Neither needs any other step.
func (w *world) moveDirectory(h *host) {
	moved := h.dataDir() + ".moved"
	w.halt(syscall.SIGTERM, h)
	w.sh("mv %s %s", h.dataDir(), moved)
	w.restartAndRecord(h, moved)
	w.halt(syscall.SIGTERM, h)
	w.sh("mv %s %s", moved, h.dataDir())
	w.restartAndRecord(h, h.dataDir())
}

// stoppedTenant returns a member of another cluster that has run.
func (w *world) stoppedTenant(h *host) *host {
	foreign := w.newTenant(h)
	w.startTenant(foreign)
	w.awaitReady(foreign)
	w.awaitIncarnation(foreign)
	w.halt(syscall.SIGTERM, foreign)
	return foreign
}

func (w *world) foreignDatabase(h *host) {
	w.awaitIncarnation(h)
	w.refusedInPlace(h, h.database(), w.stoppedTenant(h).database(), "database of another cluster")
}

func (w *world) foreignLog(h *host) {
	const walDir = "/member/wal"
	w.refusedInPlace(h, h.dataDir()+walDir, w.stoppedTenant(h).dataDir()+walDir, "belongs to another data directory")
}
