//go:build linux

package lifecycle_test

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/conclave-kv/conclave/test/testproc"
)

// usersFile takes the setting of authentication.
const usersFile = `version: 1
authentication: %s
users:
  - {name: root, certificate: true, roles: [root]}
  - {name: alice, certificate: true, roles: [app]}
  - {name: bob, certificate: true, roles: [app]}
roles:
  - {name: app, rights: [renew], permissions: [{access: readwrite, prefix: ` + keyPrefix + `}]}
`

// openState is the first state of a cluster that begins with authentication off.
const openState = `version: 1
authentication: off
`

// form creates a cluster of one or three members, which begins with authentication on. The kinds "open" and
// "previous" have three members and begin with it off: by --first-state, or because they run the previous release.
func (w *world) form(kind string) {
	founders := w.hosts[:3]
	if kind == "1" {
		founders = w.hosts[:1]
	}
	for _, h := range founders {
		h.previousRelease = kind == "previous"
	}

	w.prepareFounders(founders)
	var flags []string
	if kind == "open" {
		w.writeFile("open.yaml", openState)
		flags = []string{"--first-state", "open.yaml"}
		w.auth = false
	}
	for _, h := range founders {
		w.start(h, flags...)
	}

	w.writers.start(w.hosts)
	w.settle()
	w.addUsers()
}

// prepareFounders gives the hosts of a new cluster their addresses, their secret and their flags.
func (w *world) prepareFounders(founders []*host) {
	w.createHosts()
	w.upgraded = !w.mixedVersions()
	w.auth = !w.mixedVersions()
	w.ca = w.newID()
	w.secret = w.newSecret()

	for _, h := range founders {
		w.installSecret(h, w.secret)
		h.member = true
		h.data = intact
		h.setInitialCluster(founders, "new")
	}
}

func (w *world) createHosts() {
	for _, h := range w.hosts {
		h.URLs = newAddresses()
	}
	w.sh("mkdir -p %s/etc", strings.Join(hostNames, "/etc "))
}

// addUsers keeps the setting of authentication with which the cluster has begun.
func (w *world) addUsers() {
	w.await(w.checkAuthentication)

	setting := "off"
	if w.auth {
		setting = "on"
	}
	w.writeFile("users.yaml", fmt.Sprintf(usersFile, setting))
	w.ctl("", "apply", "-f", "users.yaml")
}

func (w *world) newSecret() string {
	file := fmt.Sprint("secret", w.newID())
	w.run("", "cluster-secret", "new", "--out", file)
	return file
}

func (w *world) installSecret(h *host, file string) { w.sh("cp -p %s %s", file, h.secretFile()) }

func initialCluster(hosts []*host) string {
	return testproc.InitialCluster(hosts, func(h *host) (string, string) { return cmp.Or(h.memberName, h.name), h.PeerURL })
}

func (h *host) setInitialCluster(members []*host, state string) {
	h.initialMembers = members
	h.peers = []string{"--initial-cluster", initialCluster(members), "--initial-cluster-state", state}
}

func (w *world) wipe(h *host) {
	w.halt(syscall.SIGKILL, h)
	if w.exists(h.dataDir()) {
		w.sh("rm -r %s", h.dataDir())
	}
	h.data = blank
	h.hasCopy = false
	h.clone = nil
}

func (w *world) wipeAllBut(survivor *host) {
	for _, h := range w.hostsWhere(func(h *host) bool { return h.hasData() && h != survivor }) {
		w.wipe(h)
	}
}

// replaceMachine leaves nothing of a host but its name and addresses.
func (w *world) replaceMachine(h *host) {
	w.wipe(h)
	w.sh("rm -r %s; mkdir -p %[1]s/etc", h.name)
	h.formerMachines = append(h.formerMachines, h.machine)
	h.machine = w.newID()
	h.key = w.newID()
	h.record = nil
	h.initialMembers = nil
	h.peers = nil
}

// wipeHost reinstalls a host with the same flags, and the current secret if there is one.
func (w *world) wipeHost(h *host) {
	planned := h.initialMembers
	peers := h.peers
	w.replaceMachine(h)
	if w.secret != "" && planned != nil {
		w.installSecret(h, w.secret)
		h.initialMembers = planned
		h.peers = peers
	}
}

// copyDirectories takes what a snapshot of the hosts' virtual machines would contain.
func (w *world) copyDirectories(hosts ...*host) {
	w.freeze(hosts...)
	for _, h := range hosts {
		w.sh("rm -rf %s.copy; cp -a --sparse=always %[1]s %[1]s.copy", h.dataDir())
		h.hasCopy = true
	}
	w.signal(syscall.SIGCONT, hosts...)
}

// forgetMovedDirectory runs a member from a copy of its directory, and then restarts it with the usual flag.
func (w *world) forgetMovedDirectory(h *host) {
	moved := h.dataDir() + ".moved"
	w.halt(syscall.SIGTERM, h)
	w.sh("cp -a --sparse=always %s %s", h.dataDir(), moved)
	w.start(h, "--data-dir", moved)
	w.eventually(available, func() error {
		if record, _ := os.ReadFile(w.path(filepath.Dir(h.hostKey()) + "/membership/" + h.name + ".json")); !strings.Contains(string(record), moved) {
			return errors.New("the record does not name the new directory")
		}
		return nil
	})

	w.halt(syscall.SIGTERM, h)
	w.expectStartRefused(h, outOfDateMessage)
	w.sh("rm -r %s; mv %s %[1]s", h.dataDir(), moved)
	w.start(h)
}

const outOfDateMessage = "may be out of date"

// expectStartRefused starts h with old data. It must exit, and give the reason.
func (w *world) expectStartRefused(h *host, reason string) {
	w.start(h)
	if !h.process.ExitsWithin(w.timeout) || !strings.Contains(h.process.Output(), reason) {
		fail(durable, "%s starts with old data, and does not exit with %q:\n%s", h.name, reason, testproc.Tail(h.process.Output(), 2))
	}
}

// expectRefusedWithData stops h, and puts old data in the place of path for one start.
func (w *world) expectRefusedWithData(h *host, path, old, reason string) {
	w.halt(syscall.SIGTERM, h)
	w.sh("mv %s %[1]s.own; mv %s %[1]s", path, old)
	w.expectStartRefused(h, reason)
	w.sh("rm -r %s; mv %[1]s.own %[1]s", path)
	w.start(h)
}

// returnFormerDirectory readmits a member with an empty disk, and then starts it with the disk that it had before.
// No other member is running that could tell it that the disk is outdated.
func (w *world) returnFormerDirectory(h *host) {
	former := h.dataDir() + ".former"
	w.halt(syscall.SIGTERM, h)
	w.sh("mv %s %s", h.dataDir(), former)
	w.readmit(h)
	w.settle()
	w.eventually(available, func() error {
		if w.jsonField(h.recordFile(), "instance") != w.jsonField(h.identityFile(), "instance") {
			return errors.New("the record does not name the new instance")
		}
		return nil
	})

	others := w.hostsWhere(func(o *host) bool { return o.up() && o != h })
	w.halt(syscall.SIGTERM, others...)
	w.expectRefusedWithData(h, h.dataDir(), former, outOfDateMessage)
	for _, o := range others {
		w.start(o)
	}
}

func (w *world) revertDirectory(h *host) {
	// A record from a later start would stop the member. A snapshot of the whole machine has none.
	w.sh("rm -r %s; mv %[1]s.copy %[1]s; rm -f %[2]s/membership/*", h.dataDir(), filepath.Dir(h.hostKey()))
	h.hasCopy = false
}

// rollBack reverts one member after all others have caught up. Nothing may be lost.
func (w *world) rollBack(h *host) {
	w.halt(syscall.SIGKILL, h)
	w.settle()
	w.revertDirectory(h)
	w.start(h)
}

// rollBackAllBut reverts a majority, which forgets acknowledged writes and continues without them.
// Raft cannot prevent that. The remaining member has the only copy: it must keep it, and not serve.
// It is paused or stopped meanwhile.
func (w *world) rollBackAllBut(keeper *host, paused bool) {
	others := w.hostsWhere(func(h *host) bool { return h.up() && h != keeper })
	before := w.writers.Acknowledged()
	w.copyDirectories(others...)
	w.await(w.writers.put)
	forgotten := w.writers.Acknowledged()
	w.checkWrites()
	w.checkBackups()

	if paused {
		w.freeze(keeper)
	} else {
		w.halt(syscall.SIGTERM, keeper)
	}
	keeper.started = false
	keeper.data = stale
	keeper.hasCopy = false

	term := w.term()
	w.halt(syscall.SIGKILL, others...)
	w.abandonBranch()
	w.writers.Rewind(func(testproc.Writes) testproc.Writes { return before })
	for _, h := range others {
		w.revertDirectory(h)
	}

	// Until the others have passed the keeper's term, it could win an election and they would stop.
	for passed := false; !passed; passed = w.term() > term {
		w.halt(syscall.SIGKILL, others...)
		for _, h := range others {
			w.start(h)
		}
		w.settle()
	}

	if paused {
		w.signal(syscall.SIGCONT, keeper)
	} else {
		w.start(keeper)
	}

	w.eventually(available, func() error {
		if w.writers.client.Load().read(keeper) == nil {
			fail(durable, "%s serves again, although the other members have lost writes that it has applied", keeper.name)
		}
		if !keeper.hasExited() {
			return fmt.Errorf("%s neither serves nor exits", keeper.name)
		}
		return nil
	})
	keeper.started = false

	kept := strings.Fields(w.run("", "snapshot", "get", keeper.database(), "--prefix", keyPrefix, "--keys-only"))
	for _, wr := range forgotten {
		if !slices.Contains(kept, wr.Key) {
			fail(durable, "%s has discarded the only copy of %s", keeper.name, wr.Key)
		}
	}
}

// term returns the highest Raft term of the members that are up.
func (w *world) term() (term uint64) {
	w.await(func(h *host) error {
		var status struct {
			RaftTerm uint64 `json:",string"`
		}
		err := w.writers.client.Load().call(h, "maintenance/status", struct{}{}, &status)
		term = max(term, status.RaftTerm)
		return err
	})
	return term
}

func (w *world) switchBinary(h *host) {
	w.halt(syscall.SIGTERM, h)
	h.previousRelease = !h.previousRelease
	w.start(h)
}

// memberID returns the ID of the member at the peer URL of h, in hex.
func (w *world) memberID(h *host) string { return w.memberIDAt(w.endpointHost(h), h) }

func (w *world) memberIDAt(via, h *host) (id string) {
	w.eventually(available, func() error {
		var list struct {
			Members []struct {
				ID       uint64 `json:",string"`
				PeerURLs []string
			}
		}
		err := w.writers.client.Load().call(via, "cluster/member/list", struct{}{}, &list)
		for _, m := range list.Members {
			if slices.Contains(m.PeerURLs, h.PeerURL) {
				id = strconv.FormatUint(m.ID, 16)
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("%s is not in the member list", h.name))
	})
	return id
}

const (
	alreadyAdded   = "Peer URLs already exists"
	alreadyRemoved = "member not found"
)

func (w *world) add(h *host) {
	w.prepareToJoin(h)
	w.ctl(alreadyAdded, "member", "add", h.name, "--peer-urls", h.PeerURL)
	w.join(h, true)
}

func (w *world) readmit(h *host) {
	w.prepareToJoin(h)
	w.ctl("", "member", "readmit", h.name)
	w.join(h, true)
}

func (w *world) prepareToJoin(h *host) {
	if w.evicted[h.machine] {
		w.replaceMachine(h)
	}
	w.wipe(h)
}

// join starts a host that was added or readmitted, with the cluster secret or a join token. With
// printedFlags it uses the flags that member add prints, and otherwise its previous ones.
func (w *world) join(h *host, printedFlags bool) {
	if w.secret == "" {
		token := h.name + "/etc/join.token"
		w.sh("rm -f %s %s", h.secretFile(), token)
		w.ctl("", "join-token", "create", "--member", h.name, "--peer-urls", h.PeerURL, "--out", token)
		h.initialMembers = nil
		h.peers = []string{"--join", w.endpointHost(h).PeerURL, "--join-token-file", token}
	} else {
		w.installSecret(h, w.secret)
		if printedFlags || h.initialMembers == nil {
			h.setInitialCluster(w.hostsWhere(func(o *host) bool { return o.member || o == h }), "existing")
		}
	}

	h.member = true
	h.data = intact
	h.lastKnownState = cluster{}
	w.membershipChanged()
	if w.autopilot && w.size() > w.target {
		w.resize(w.size())
	}

	w.start(h)
	if w.autopilot && h.record != nil && h.record.lineage != w.lineage {
		w.followMoveAdvice(h)
	}
}

func (w *world) remove(h *host) {
	w.listMembers(h)
	w.run(alreadyRemoved, clientArgs(w.admin, w.endpointHost(h), "member", "remove", w.memberID(h))...)
	w.recordRemoval(h)
}

func (w *world) recordRemoval(h *host) {
	w.halt(syscall.SIGTERM, h)
	if h.member = false; h.hasData() {
		h.data = stale
	}
	w.membershipChanged()
}
