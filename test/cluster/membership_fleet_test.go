//go:build interop

package cluster_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
)

var autopilotByDNS = []string{"--discovery-dns", fleetName, "--autopilot"}

// form boots three hosts, and waits for their cluster.
func (f *fleet) form() {
	f.t.Helper()
	for range 3 {
		f.boot(f.addHost(f.t))
	}
	f.awaitFormed()
}

// resize runs the only operator command that autopilot needs.
func (f *fleet) resize(size string) {
	f.t.Helper()
	mustRun(f.t, f.hub.home, f.hub.command(conclave, "--endpoints", "https://"+fleetName+":2379", "--cacert", "ca.pem", "--cert", "root.pem", "--key", "root-key.pem",
		"member", "resize", size, "--wait", "2m")...)
}

// pick returns the leader if leader is set and it is among the hosts, and otherwise another host.
func (f *fleet) pick(hosts []*host, leader bool) (_ *host, role string) {
	f.t.Helper()
	for _, h := range hosts {
		status, _ := f.awaitStatus(h)
		if leads := status.Leader == status.Header.MemberId; leads == leader || h == hosts[len(hosts)-1] {
			return h, map[bool]string{true: "leader", false: "follower"}[leads]
		}
	}
	return nil, ""
}

// replacement is one way to replace a host.
type replacement struct {
	description string
	stop        func(*fleet, *host)
	leader      bool // prefer the leader among the remaining hosts
	newFirst    bool // the new host is a learner before the old one goes down
}

// replaceAll replaces each host once. The reported time begins at the start of the new host.
func (f *fleet) replaceAll(w *fleetWriters, steps ...replacement) {
	f.t.Helper()
	remaining := slices.Clone(f.listed)
	for _, r := range steps {
		old, role := f.pick(remaining, r.leader)
		remaining = slices.DeleteFunc(remaining, func(h *host) bool { return h == old })

		fresh := f.addHost(f.t)
		began := time.Now()
		order := "after"
		if r.newFirst {
			order = "before"
			f.awaitStatus(f.boot(fresh))
		}

		r.stop(f, old)
		f.unlist(old)
		if !r.newFirst {
			began = time.Now()
			f.boot(fresh)
		}

		f.awaitVoters(f.listed...)
		w.report(fmt.Sprintf("a new host starts %s %s of a %s", order, r.description, role), time.Since(began))
	}
}

// With one command line and the default timeouts, every host is replaced twice, a disk is wiped, and
// the cluster grows and shrinks. Clients that only know the DNS name lose no write, and none of their
// requests fails after retries.
func TestFleetRoot_everyHostReplaced(t *testing.T) {
	f := newFleet(t, addressRecord, autopilotByDNS...)
	began := time.Now()
	f.form()
	w := f.startWriters()
	w.report("three hosts form a cluster", time.Since(began))

	f.replaceAll(w,
		replacement{"kill -9", (*fleet).crash, true, false},
		replacement{"SIGTERM", (*fleet).shutDown, false, true},
		replacement{"a power failure", (*fleet).powerOff, false, false})
	f.replaceAll(w,
		replacement{"SIGTERM", (*fleet).shutDown, true, false},
		replacement{"a power failure", (*fleet).powerOff, true, true},
		replacement{"kill -9", (*fleet).crash, false, true})

	before := f.awaitVoters(f.listed...)
	began = time.Now()
	f.wipe(f.listed[2])
	if after := f.awaitVoters(f.listed...); after[2] == before[2] || !slices.Equal(after[:2], before[:2]) {
		t.Errorf("the member IDs were %x and are %x; want a new one only for the last host", before, after)
	}
	w.report("a host restarts with an empty disk", time.Since(began))

	began = time.Now()
	f.boot(f.addHost(t))
	f.boot(f.addHost(t))
	f.resize("5")
	f.awaitVoters(f.listed...)
	w.report("the cluster grows from 3 to 5", time.Since(began))

	began = time.Now()
	f.resize("3")
	w.report("the cluster shrinks from 5 to 3", time.Since(began))

	var list *clientv3.MemberListResponse
	testkit.UntilNoError(t, fleetTimeout, "a removed host to return as a learner", func() error {
		if _, list = f.awaitStatus(f.listed[0]); len(list.Members) != 4 { // the lowest name stays
			return fmt.Errorf("the members are %v", list.Members)
		}
		return nil
	})

	began = time.Now()
	for _, h := range slices.Clone(f.listed) {
		if !slices.ContainsFunc(list.Members, func(m *pb.Member) bool { return f.runsOn(m, h) && !m.IsLearner }) {
			f.shutDown(h)
			f.unlist(h)
		}
	}
	testkit.UntilNoError(t, fleetTimeout, "the removal of the standby", func() error {
		if _, list := f.awaitStatus(f.listed[0]); len(list.Members) != 3 {
			return fmt.Errorf("the members are %v", list.Members)
		}
		return nil
	})
	f.awaitVoters(f.listed...)
	w.report("the surplus hosts are shut down, and leave the member list", time.Since(began))
	w.verify(f.listed...)
}

// A dead host that stays in DNS is replaced after the default of --replace-dead-after.
func TestFleetRoot_staleRecord(t *testing.T) {
	f := newFleet(t, addressRecord, autopilotByDNS...)
	f.form()
	w := f.startWriters()
	began := time.Now()
	f.powerOff(f.listed[0])
	f.boot(f.addHost(t))
	f.awaitVoters(f.listed[1:]...)
	w.report("a new host starts while the dead one stays in DNS", time.Since(began))
	w.verify(f.listed[1:]...)
}

// A name with an A and an AAAA record for each host counts each host once.
func TestFleetRoot_dualStack(t *testing.T) {
	ipv6 := func(h *host) string { return "fd00:1::" + h.addr[strings.LastIndex(h.addr, ".")+1:] }
	f := newFleet(t, func(z *zone, h *host) {
		mustRun(t, "", "ip", "-n", h.namespace, "addr", "replace", ipv6(h)+"/64", "dev", "eth0", "nodad")
		addressRecord(z, h)
		fmt.Fprintf(&z.text, "conclave IN AAAA %s\n", ipv6(h))
	}, autopilotByDNS...)
	mustRun(t, "", "ip", "-n", f.hub.namespace, "addr", "add", ipv6(f.hub)+"/64", "dev", "eth0", "nodad")

	for range 2 {
		f.boot(f.addHost(t))
	}
	for _, h := range f.listed { // four addresses respond
		f.procs[h].AwaitOutput(fleetTimeout, "2 of 3 hosts are present")
	}

	f.boot(f.addHost(t))
	f.awaitFormed()

	w := f.startWriters()
	f.replaceAll(w, replacement{"kill -9", (*fleet).crash, true, false})
	w.verify(f.listed...)
}

// With --cluster-size, the first host in the SRV records does not serve alone.
func TestFleetRoot_srvRecordsOneByOne(t *testing.T) {
	f := newFleet(t, func(z *zone, h *host) {
		z.addSRV("_etcd-server-ssl._tcp", h.name, "2380")
		z.addA(h.name, h.addr)
	}, "--discovery-srv", "example.com")
	for n := 1; n < 3; n++ {
		f.boot(f.addHost(t))
		for _, h := range f.listed {
			f.procs[h].AwaitOutput(fleetTimeout, fmt.Sprintf("%d of 3 hosts are present", n))
			if conn, err := f.dial(t.Context(), "tcp", h.addr+":2379"); err == nil {
				_ = conn.Close()
				t.Fatalf("%s accepts clients with %d of 3 hosts", h.name, n)
			}
		}
	}
	f.boot(f.addHost(t))
	f.awaitFormed()
}

// All members restart with their data at other addresses, as containers do. They keep their IDs.
func TestFleetRoot_addressesChange(t *testing.T) {
	f := newFleet(t, addressRecord, autopilotByDNS...)
	f.form()
	w := f.startWriters()
	ids := f.awaitVoters(f.listed...)

	for _, step := range []struct {
		name  string
		addrs [3]int
	}{
		{"new", [3]int{20, 21, 22}},
		{"swapped", [3]int{21, 20, 22}},
		{"shifted", [3]int{20, 22, 23}},
		{"rotated", [3]int{11, 12, 10}},
		{"rotated again", [3]int{12, 10, 11}},
	} {
		for i, h := range f.listed {
			f.procs[h].Stop()
			mustRun(t, "", "ip", "-n", h.namespace, "addr", "del", h.addr+"/24", "dev", "eth0")
			h.addr = fmt.Sprintf("10.0.1.%d", step.addrs[i])
			h.connect(t)
		}
		mustRun(t, "", "ip", "-n", f.hub.namespace, "neigh", "flush", "dev", "eth0")
		f.list(f.listed...)

		began := time.Now()
		for _, h := range f.listed {
			f.start(h)
		}
		if after := f.awaitVoters(f.listed...); !slices.Equal(after, ids) {
			t.Fatalf("%s addresses: the member IDs were %x and are %x", step.name, ids, after)
		}
		w.report("all members restart with "+step.name+" addresses", time.Since(began))
	}

	// The default name for this host's address now belongs to another member.
	began := time.Now()
	f.wipe(f.listed[2])
	f.awaitVoters(f.listed...)
	w.report("a host restarts with an empty disk", time.Since(began))

	_, list := f.awaitStatus(f.listed[0])
	names := map[string]bool{}
	for _, m := range list.Members {
		names[m.Name] = true
	}
	if len(names) != 3 {
		t.Errorf("the names are not unique: %v", list.Members)
	}
	w.verify(f.listed...)
}
