//go:build linux

package lifecycle_test

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"syscall"
)

// restorable matches the newest revision in the output of a dry run, if continuous backup has begun.
var restorable = regexp.MustCompile(`(?s)Target: [^\n]*\(revision (\d+)\).*revision is raised`)

func (m *model) mayRestoreFrom() bool { return m.allUp() && m.upgraded && m.secret != "" }

// restoreFrom turns on continuous backup, destroys all disks, and restores with one command per host.
// Certificates, revocations and users stay as they are. The standby may be nil.
func (w *world) restoreFrom(standby *host) {
	hosts, dir := w.all((*host).up), fmt.Sprint("continuous", w.newID())
	location := "file://" + w.path(dir) + "?shared=true"
	w.sh("mkdir %s", dir)
	w.halt(syscall.SIGTERM, w.hosts...)
	flags := []string{"--backup-to", location, "--backup-continuous", "--backup-max-loss", "1s"}
	for _, h := range hosts {
		w.start(h, flags...)
	}
	w.awaitRestorable(dir, 1)
	voters := len(hosts)
	if standby != nil {
		w.startStandby(standby, flags)
		hosts = append(hosts, standby)
	}
	w.await(w.writers.put)
	w.ctl("", "snapshot", "take")
	w.await(w.writers.put)
	var newest int64
	for _, wr := range w.writers.acknowledged() {
		newest = max(newest, wr.revision)
	}
	shipped := w.awaitRestorable(dir, newest)
	for _, h := range w.hosts {
		w.wipe(h)
	}
	w.writers.reset(func(writes []write) []write {
		return slices.DeleteFunc(writes, func(wr write) bool { return wr.revision > shipped })
	})
	if w.recoverAdvice = ""; w.backup != nil {
		w.backup.diverged = true
	}
	w.clusterSize = voters
	w.restoredOn(hosts)
	w.seedTarget()
	for _, h := range hosts {
		w.giveSecret(h, w.secret)
		h.data, h.knows = intact, cluster{}
		h.plan(hosts, "new")
		w.start(h, "--restore-from", location)
	}
	if standby != nil { // any of the hosts can be the standby now, and the model has only voters
		w.await(w.writers.put)
		w.resize(w.size())
	}
}

// startStandby starts one host more than the target size, and waits until it serves as a learner.
func (w *world) startStandby(h *host, flags []string) {
	w.resize(w.size())
	w.replaceMachine(h)
	w.giveSecret(h, w.secret)
	h.member, h.data = true, intact
	w.start(h, flags...)
	w.await(w.writers.put)
	h.record = &record{w.family, w.all((*host).isMember)}
	w.await(w.hasRecord)
}

// awaitRestorable waits until the backups have a revision, and returns their newest.
func (w *world) awaitRestorable(dir string, revision int64) (newest int64) {
	w.eventually(available, func() error {
		out, err := w.try("snapshot", "restore", dir, "--dry-run")
		if match := restorable.FindStringSubmatch(out); match != nil {
			newest, err = strconv.ParseInt(match[1], 10, 64)
		}
		if newest < revision {
			err = errors.Join(err, fmt.Errorf("revision %d is not in the backups:\n%s", revision, out))
		}
		return err
	})
	return newest
}
