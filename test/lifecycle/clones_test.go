//go:build linux

package lifecycle_test

import (
	"fmt"
	"regexp"
	"strings"
	"syscall"

	"github.com/conclave-kv/conclave/test/testproc"
)

// rejectionLogged is what each member logs when the cluster has recorded the rejection of a copy.
const rejectionLogged = "rejected a process that runs on a copy"

// The two remedies that a copy prints.
var (
	acceptCommand   = regexp.MustCompile(`"conclave (member accept-copy \w+)"`)
	separateCommand = regexp.MustCompile(`"conclave (snapshot restore [^"\\]+)"`)
)

// mayClone reports whether the cluster can tell a copy from h, and record that.
func (m *model) mayClone(h *host) bool { return m.upgraded && m.allUp() && h.up() }

// hasClone reports whether h has a clone whose certificate the members still trust.
func (m *model) hasClone(h *host) bool {
	return h.clone != nil && h.hasData() && h.clone.lastKnownState.ca == m.ca
}

// cloneHosts copies the virtual machines of running members, and boots the copies at other
// addresses. They list only each other, as in a test system.
func (w *world) cloneHosts(originals ...*host) {
	var clones []*host
	want := strings.Count(originals[0].process.Output(), rejectionLogged) + len(originals)

	w.freeze(originals...)
	for _, h := range originals {
		c := w.newExtra(h.name + "clone")
		c.memberName = h.name
		c.key = h.key
		c.lastKnownState = w.cluster.clone()
		w.sh("cp -a --sparse=always %s %s", h.name, c.name)
		h.clone = c
		clones = append(clones, c)
	}
	w.signal(syscall.SIGCONT, originals...)

	for _, c := range clones {
		w.listOnly(c, clones...)
	}
	w.startClones(originals...)

	w.eventually(copyStops, func() error {
		if got := strings.Count(originals[0].process.Output(), rejectionLogged); got < want {
			return fmt.Errorf("%s has logged %d rejections of copies, want %d", originals[0].name, got, want)
		}
		return nil
	})
}

// startClones starts the clones of the hosts together. They must exit without having served.
func (w *world) startClones(originals ...*host) {
	for _, h := range originals {
		w.start(h.clone)
	}

	w.eventually(copyStops, func() (err error) {
		w.checkRunning()
		for _, h := range originals {
			if h.clone.hasExited() {
				continue
			}
			if ready(h.clone, probeTimeout) {
				fail(oneCluster, "%s serves", h.clone.name)
			}
			err = fmt.Errorf("%s still runs", h.clone.name)
		}
		return err
	})

	for _, h := range originals {
		w.printedCommand(h.clone, acceptCommand)
		w.printedCommand(h.clone, separateCommand)
	}
}

// printedCommand returns the arguments of a command in the error with which a clone has exited.
func (w *world) printedCommand(clone *host, command *regexp.Regexp) string {
	match := command.FindStringSubmatch(clone.process.Output())
	if match == nil {
		fail(copyStops, "%s exits without the remedy %s: %s", clone.name, command, testproc.Tail(clone.process.Output(), 2))
	}
	return match[1]
}

// acceptCopy replaces a member with its clone, by the command that the clone printed. The clone takes the place of h
// in the model, and keeps its addresses and its host key.
func (w *world) acceptCopy(h *host) {
	c := h.clone
	w.halt(syscall.SIGKILL, h)
	w.settle()
	w.ctl("no copy of the member is rejected", strings.Fields(w.printedCommand(c, acceptCommand))...)

	w.sh("rm -r %s; mv %s %[1]s", h.name, c.name)
	if w.secret == "" {
		w.sh("rm -f %s", h.secretFile())
	}
	h.key = c.key
	w.move(h, c.URLs)
	w.start(h)
	w.awaitAddresses(h)
}

// separateClone makes a clone a cluster of its own, by the command that the clone printed. Both clusters must serve.
func (w *world) separateClone(h *host) {
	c := h.clone
	h.clone = nil
	w.run("", strings.Fields(w.printedCommand(c, separateCommand))...)
	w.sh("mv %s %[1]s.old; mv %[1]s.separate %[1]s", c.dataDir())

	w.installSecret(c, w.newSecret())
	w.listOnly(c, c)
	w.start(c)
	w.awaitReady(c)
	w.check()
	w.halt(syscall.SIGKILL, c)
}
