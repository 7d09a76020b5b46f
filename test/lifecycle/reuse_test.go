//go:build linux

package lifecycle_test

import (
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/conclave-kv/conclave/test/testproc"
)

const quorumWarning = "cannot confirm that the other members have a quorum"

// mayReuse reports whether the cluster has an incarnation ID, and can spare and readmit h.
func (m *model) mayReuse(h *host) bool { return m.upgraded && m.mayDamage(h) }

func (w *world) resetArgs(h *host, flags ...string) []string {
	return slices.Concat([]string{"reset"}, w.serverFlags(h), flags)
}

// reset stops h, and sets its data aside.
func (w *world) reset(h *host, flags ...string) {
	w.halt(syscall.SIGTERM, h)
	w.run("", append(w.resetArgs(h, flags...), "--yes")...)
	h.data = blank
	h.hasCopy = false
	h.clone = nil
}

// resetMember is reset with checks of the command's refusal, its warning and what it leaves.
func (w *world) resetMember(h *host) {
	if h.up() && w.quorum() { // otherwise the process may not have locked its directory yet
		if out, _ := w.try(w.resetArgs(h, "--yes")...); !strings.Contains(out, "stop the member first") {
			fail(durable, "reset does not refuse the running member %s: %s", h.name, out)
		}
	}

	knowsOthers := h.up() && w.allUp() && h.initialMembers != nil && slices.Equal(h.initialMembers, w.hostsWhere((*host).isMember))
	w.halt(syscall.SIGTERM, h)
	if knowsOthers || !w.quorum() {
		w.eventually(statusReports, func() error {
			if out, _ := w.try(w.resetArgs(h)...); strings.Contains(out, quorumWarning) == w.quorum() {
				return fmt.Errorf("the others have a quorum: %t, but reset prints: %s", w.quorum(), out)
			}
			return nil
		})
	}

	hadRecord := w.exists(h.recordFile())
	w.reset(h)
	if w.exists(h.database()) || w.exists(h.recordFile()) != hadRecord {
		fail(ownCluster, "reset has left the database of %s, or has deleted its record", h.name)
	}
}

// rejoin starts a member's emptied host with the files that it still has.
func (w *world) rejoin(h *host) {
	if !w.autopilot {
		w.ctl("", "member", "readmit", h.name)
	}
	w.join(h, true)
}

func (w *world) resetAndRejoin(h *host) {
	w.resetMember(h)
	w.rejoin(h)
}

// deleteMemberDirectory empties a host as etcd's operators do.
func (w *world) deleteMemberDirectory(h *host) {
	w.halt(syscall.SIGTERM, h)
	w.sh("rm -r %s/member", h.dataDir())
	w.rejoin(h)
}

// failRestore resets a member, tries to restore a truncated snapshot there, and lets the host rejoin instead.
func (w *world) failRestore(h *host) {
	w.ctl("", "snapshot", "save", "truncated.db")
	w.sh("truncate -s -4096 truncated.db")
	w.reset(h)
	out, err := w.try("snapshot", "restore", "truncated.db", "--name", h.name, "--data-dir", h.dataDir(),
		"--initial-cluster", initialCluster([]*host{h}), "--initial-advertise-peer-urls", h.PeerURL)
	if err == nil || !strings.Contains(out, "truncated.db") {
		fail(durable, "the restore does not refuse a truncated snapshot: %s", out)
	}
	w.sh("rm truncated.db")
	w.rejoin(h)
}

// newForeignMember returns the only member of another cluster. It has the member name of h, and its own ports and secret.
func (w *world) newForeignMember(h *host) *host {
	t := w.newExtra("tenant")
	t.memberName = h.name
	w.sh("mkdir -p %s/etc", t.name)
	w.installSecret(t, w.newSecret())
	w.listOnly(t, t)
	return t
}

func (w *world) startForeignMember(t *host, flags ...string) {
	if w.autopilot {
		flags = append(flags, "--cluster-size", "1")
	}
	w.start(t, flags...)
}

// awaitAdvice waits until h prints a text, and stops it. It must not serve meanwhile.
func (w *world) awaitAdvice(h *host, text string) {
	w.eventually(available, func() error {
		if ready(h, probeTimeout) {
			fail(ownCluster, "%s serves, but must refuse and name %s", h.name, text)
		}
		if out := h.process.Output(); !strings.Contains(out, text) {
			return fmt.Errorf("%s does not name %s: %s", h.name, text, testproc.Tail(out, 2))
		}
		return nil
	})
	w.halt(syscall.SIGTERM, h)
}

// reuseHost moves a member's host to another cluster, and back.
func (w *world) reuseHost(h *host) {
	t := w.newForeignMember(h)
	onHost := []string{"--data-dir", h.dataDir(), "--host-key-file", h.hostKey()}

	w.reset(h)
	w.startForeignMember(t, onHost...)
	w.awaitAdvice(t, "--forget-cluster")

	w.reset(h, "--forget-cluster")
	w.startForeignMember(t, onHost...)
	w.awaitReady(t)

	w.halt(syscall.SIGTERM, t)
	w.reset(h, "--forget-cluster")
	h.record = nil
	w.rejoin(h)
}

// secondCluster forms another cluster beside a running member. That needs its own directory for the host key,
// and its own destination for backups.
func (w *world) secondCluster(h *host) {
	t := w.newForeignMember(h)
	w.startForeignMember(t, "--host-key-file", h.hostKey())
	w.awaitAdvice(t, "--host-key-file")
	if w.shipped != nil {
		w.startForeignMember(t, w.backupFlags(w.shipped.store)...)
		w.awaitAdvice(t, "another --backup-to")
	}

	w.startForeignMember(t)
	w.awaitReady(t)
	w.check()
	w.halt(syscall.SIGKILL, t)
}
