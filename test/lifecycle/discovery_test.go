//go:build linux

package lifecycle_test

import (
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/conclave-kv/conclave/test/testproc"
)

// discoverScript is the command of --discovery-exec.
const discoverScript = "./discover"

func addressList(hosts []*host) string {
	var list []string
	for _, h := range hosts {
		list = append(list, strings.TrimPrefix(h.PeerURL, "https://"))
	}
	return strings.Join(list, " ")
}

func (w *world) writeScript(file, list string) {
	w.sh("echo 'echo %s' >%s.new; chmod +x %[2]s.new; mv %[2]s.new %[2]s", list, file)
}

// listMembers makes discovery list the neighbor and the members, except one that is omitted or about
// to be removed. Autopilot would add that host again.
func (w *world) listMembers(except *host) {
	hosts := w.hostsWhere(func(h *host) bool { return h.member && h != except })
	if w.neighbor != nil {
		hosts = append(hosts, w.neighbor)
	}
	if list := addressList(hosts); w.autopilot && list != w.listed {
		w.listed = list
		w.writeScript(discoverScript, list)
	}
}

// listOnly gives an extra host its own list of peers.
func (w *world) listOnly(h *host, peers ...*host) {
	h.setInitialCluster(peers, "new")
	if w.autopilot {
		h.script = "./" + h.name + ".discover"
		w.writeScript(h.script, addressList(peers))
	}
}

// move gives a stopped member other addresses, and updates the flags of the hosts that list it.
func (w *world) move(h *host, to testproc.URLs) {
	w.writers.Between(func() { h.URLs = to })
	for _, o := range w.hostsWhere(func(o *host) bool { return slices.Contains(o.initialMembers, h) }) {
		o.setInitialCluster(o.initialMembers, o.peers[len(o.peers)-1])
	}
	w.membershipChanged()
}

// changeAddresses restarts members at other addresses. If all of them move, each lists all new addresses.
func (w *world) changeAddresses(hosts ...*host) {
	w.halt(syscall.SIGTERM, hosts...)
	for _, h := range hosts {
		w.move(h, newAddresses())
	}
	for _, h := range hosts {
		if len(hosts) > 1 && !slices.Equal(h.initialMembers, hosts) {
			h.setInitialCluster(hosts, "existing")
		}
		w.start(h)
	}
	w.awaitAddresses(hosts...)
}

// awaitAddresses waits until the member list has the hosts' peer URLs.
func (w *world) awaitAddresses(hosts ...*host) {
	w.await(w.writers.put)
	for _, h := range hosts {
		w.memberIDAt(w.endpointHost(nil), h)
	}
}

// awaitStatus waits until the output of status has a text, or no longer has it.
func (w *world) awaitStatus(text string, want bool) {
	w.eventually(statusReports, func() error {
		w.checkRunning()
		out, _ := w.try(clientArgs(w.admin, w.endpointHost(nil), "status")...) // it fails while the cluster is degraded
		if !strings.Contains(out, "Leader") || strings.Contains(strings.Join(strings.Fields(out), " "), text) != want {
			return fmt.Errorf("status contains %q: want %t:\n%s", text, want, out)
		}
		return nil
	})
}

// omit takes a running voter out of discovery until status reports that, and then follows the remedy.
func (w *world) omit(h *host) {
	report := "does not list the voter " + h.name
	w.listMembers(h)
	w.awaitStatus(report, true)
	w.check()
	w.listMembers(nil)
	w.awaitStatus(report, false)
}

// listOtherCluster forms a second cluster with the same secret. Then discovery lists the hosts of
// both clusters to both, as a filter that is too wide does.
func (w *world) listOtherCluster(string) {
	w.halt(syscall.SIGTERM, w.hostsWhere((*host).outsider)...)
	n := w.newExtra("neighbor")
	w.sh("mkdir -p %s/etc", n.name)
	w.installSecret(n, w.secret)
	w.listOnly(n, n)
	w.start(n, "--cluster-size", "1")
	w.awaitReady(n)

	w.neighborAdmin = w.newCert("root")
	w.run("", w.offlineArgs(w.neighborAdmin, n)...)
	w.neighbor = n
	w.listMembers(nil)
	w.sh("ln -sf %s %s", discoverScript, n.script)
}

// unlistOtherCluster follows the remedy that status prints.
func (w *world) unlistOtherCluster(string) {
	n := w.neighbor
	w.neighbor = nil
	w.listMembers(nil)
	if w.quorum() {
		w.awaitStatus(n.PeerURL, false)
	}
	w.halt(syscall.SIGKILL, n)
}

// checkNeighbor verifies that the other cluster still has only its own member, and that status names it.
func (w *world) checkNeighbor() {
	n := w.neighbor
	if n == nil {
		return
	}
	c := w.newClient(w.neighborAdmin, true)
	defer c.CloseIdleConnections()
	var list struct{ Members []struct{ PeerURLs []string } }
	w.eventually(ownCluster, func() error { return c.call(n, "cluster/member/list", struct{}{}, &list) })
	if len(list.Members) != 1 {
		fail(ownCluster, "the cluster of %s has the members %v", n.name, list.Members)
	}
	if w.quorum() {
		w.awaitStatus(n.PeerURL, true)
	}
}

// awaitReady waits until an extra host serves as a cluster of its own.
func (w *world) awaitReady(h *host) {
	w.eventually(available, func() error {
		if h.hasExited() {
			fail(available, "%s exited: %s", h.name, testproc.Tail(h.process.Output(), 2))
		}
		if !ready(h, requestTimeout) {
			return fmt.Errorf("%s is not ready", h.name)
		}
		return nil
	})
}
