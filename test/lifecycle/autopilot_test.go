//go:build linux

package lifecycle_test

import (
	"cmp"
	"slices"
	"strconv"
	"syscall"
)

func (w *world) formWithAutopilot(string) {
	w.autopilot = true
	w.clusterSize = 3
	w.target = 3
	w.form("3")
}

// enableAutopilot restarts the members one by one with the new flags.
func (w *world) enableAutopilot(string) {
	w.autopilot = true
	w.clusterSize = 3
	w.disks = nil
	w.seedTarget()
	w.rollingRestart()
}

// rollingRestart gives the members new flags.
func (w *world) rollingRestart() {
	w.halt(syscall.SIGTERM, w.hostsWhere((*host).outsider)...)
	for _, h := range w.hostsWhere((*host).up) {
		w.halt(syscall.SIGTERM, h)
		w.start(h)
		w.settle()
	}
}

// seedTarget sets the target size of a cluster that has none: a new, a restored or a recovered one.
func (m *model) seedTarget() { m.target = max(m.clusterSize, m.size()) }

// peerFlags returns the flags by which a host finds its cluster.
func (w *world) peerFlags(h *host) []string {
	if !w.autopilot {
		return h.peers
	}
	flags := []string{"--autopilot", "--cluster-size", strconv.Itoa(w.clusterSize), "--discovery-exec", cmp.Or(h.script, discoverScript)}
	if slices.Contains(h.peers, "--join-token-file") {
		flags = append(flags, h.peers...)
	}
	return flags
}

func (w *world) resize(size int) {
	w.ctl("", "member", "resize", "--yes", strconv.Itoa(size))
	w.target = size
}

func (m *model) mayRejoinWiped(h *host) bool {
	return m.autopilot && h.member && m.count(func(o *host) bool { return o != h && o.up() }) > m.size()/2
}

// rejoinWiped starts a member's host with an empty disk, and runs no membership command.
func (w *world) rejoinWiped(h *host) {
	w.prepareToJoin(h)
	w.join(h, false)
}

// mayLose reports whether h is the only member that autopilot could remove, once it is stopped.
func (m *model) mayLose(h *host) bool { return m.mayRejoinWiped(h) && m.othersUp(h) }

// terminate kills a member's host, and takes it out of discovery.
func (w *world) terminate(h *host) {
	w.halt(syscall.SIGKILL, h)
	w.recordRemoval(h)
	w.listMembers(nil)
}

// replaceHost terminates a host and starts another one, as an auto-scaling group does.
func (w *world) replaceHost(old *host) {
	next := w.hostsWhere(func(h *host) bool { return !h.member })[0]
	if w.target != w.size() { // the new host would fill the vacancy, and the old one would stay for a minute
		w.resize(w.size())
	}
	w.replaceMachine(next)
	w.terminate(old)
	w.join(next, false)
}

// grow starts one more host. join raises the target size if necessary.
func (w *world) grow(h *host) {
	w.prepareToJoin(h)
	w.join(h, false)
}

// shrink terminates a host, and lowers the target size.
func (w *world) shrink(h *host) {
	w.terminate(h)
	w.resize(w.size())
}
