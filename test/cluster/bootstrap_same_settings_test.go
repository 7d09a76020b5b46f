//go:build interop

package cluster_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// sameSettings has, for each method of discovery, a function that sets it up and returns the flags of all hosts.
var sameSettings = map[string]func(w *registryLAN) []string{
	"srv": func(w *registryLAN) []string {
		w.publishHosts()
		return []string{"--discovery-srv", "example.com", "--cluster-size", "3"}
	},
	"static": func(w *registryLAN) []string {
		w.publishHosts()
		return []string{"--initial-cluster", w.staticList()}
	},
	"url": func(w *registryLAN) []string { return []string{"--discovery", w.url} },
}

// publishHosts runs a name server with the addresses and the SRV records of all hosts.
func (w *registryLAN) publishHosts() {
	z := &zone{}
	for _, h := range w.hosts {
		z.addSRV("_etcd-server-ssl._tcp", h.name, "2380")
		z.addA(h.name, h.addr)
	}
	startBind9(w.t, z, hubAddr, "53", w.hub.command()...)
}

func (w *registryLAN) staticList() string {
	var entries []string
	for _, h := range w.hosts {
		entries = append(entries, fmt.Sprintf("%s=https://%[1]s.example.com:2380", h.name))
	}
	return strings.Join(entries, ",")
}

// start runs a member on a host, without waiting for it.
func (w *registryLAN) start(h *host, flags ...string) *process {
	w.t.Helper()
	return launch(w.t, h.name, h.home, h.named(append([]string{conclave}, flags...)...)...)
}

// startAll runs a member on each host, and waits until all are healthy voters.
func (w *registryLAN) startAll(flags ...string) (procs []*process) {
	w.t.Helper()
	for _, h := range w.hosts {
		procs = append(procs, w.start(h, flags...))
	}
	for _, p := range procs {
		p.AwaitOutput(serveTimeout, servesSecurely)
	}
	w.awaitHealthy(w.hosts[0])
	return procs
}

// awaitHealthy waits until status on a host finds three healthy voters.
func (w *registryLAN) awaitHealthy(h *host) {
	w.t.Helper()
	testkit.UntilNoError(w.t, serveTimeout, "three healthy voters", func() error {
		out, err := tryRun(h.home, "", h.named("env", "ETCD_DATA_DIR=default.conclave", conclave, "status")...)
		if err == nil && !strings.Contains(out, "3 of 3") {
			return fmt.Errorf("status prints %s", out)
		}
		return err
	})
}

// wipeDisk deletes a host's data directory. Its host record stays.
func (w *registryLAN) wipeDisk(h *host) {
	w.t.Helper()
	if err := os.RemoveAll(filepath.Join(h.home, "default.conclave")); err != nil {
		w.t.Fatal(err)
	}
}

func TestNamespacesRoot_sameSettingsHealALostDisk(t *testing.T) {
	t.Parallel()
	for method, setUp := range sameSettings {
		t.Run(method, func(t *testing.T) {
			w := newRegistryLAN(t, 3)
			w.shareSecret()
			flags := append(setUp(w), "--autopilot")
			procs := w.startAll(flags...)

			wiped := w.hosts[2]
			w.admin(w.hosts[0], "cert", "issue", "root")
			w.endpoint = "https://" + w.clientHost(wiped) + ":2379"
			w.client("put", "key", "kept")

			procs[2].Kill()
			w.wipeDisk(wiped)
			procs[2] = w.start(wiped, flags...)
			procs[2].AwaitOutput(serveTimeout, "joining a running cluster", servesSecurely)

			w.awaitHealthy(wiped)
			wantContains(t, "the key on the wiped host", w.client("get", "key", "--consistency", "s"), "kept")
			if list := w.admin(wiped, "member", "list"); strings.Count(list, ", started, infra") != 3 || strings.Count(list, ", false\n") != 3 {
				t.Errorf("the members are not three voters:\n%s", list)
			}
			for _, p := range procs {
				p.Stop()
			}
		})
	}
}

// Without a flag or the service, only the host record has the host's name and URLs.
func TestNamespacesRoot_lostDiskHealsWithoutTheDiscoveryService(t *testing.T) {
	w := newRegistryLAN(t, 3)
	w.shareSecret()
	flags := []string{"--discovery", w.url, "--autopilot"}
	procs := w.startAll(flags...)
	wiped := w.hosts[2]

	w.service.Kill()
	procs[2].Kill()
	w.wipeDisk(wiped)
	procs[2] = w.start(wiped, flags...)
	procs[2].AwaitOutput(serveTimeout, "asking the members in the host record", servesSecurely)
	w.awaitHealthy(wiped)
	want := fmt.Sprintf(", started, %s, https://%s:2380, https://%[2]s:2379, false", wiped.name, wiped.addr)
	wantContains(t, "the members", w.admin(wiped, "member", "list"), want)
	for _, p := range procs {
		p.Stop()
	}
}

// clientHost returns the name or address at which a host's member advertises the default client port.
func (w *registryLAN) clientHost(h *host) string {
	w.t.Helper()
	if strings.Contains(w.admin(h, "member", "list"), "https://"+h.addr+":2379") {
		return h.addr
	}
	return h.name + ".example.com"
}

// The commands on a host find its member from a file that names none, with and without data.
func TestNamespacesRoot_staticListServesTheCommandsOnAHost(t *testing.T) {
	w := newRegistryLAN(t, 3)
	w.shareSecret()
	w.publishHosts()
	file := filepath.Join(w.dir, "conclave.yaml")
	writeFile(t, file, "initial-cluster: "+w.staticList()+"\n")
	settings := []string{"--config-file", file}
	run := func(h *host, args ...string) string { return w.run(h, append(args, settings...)...) }
	stop := func(procs []*process) {
		for _, p := range procs {
			p.Stop()
		}
	}

	first := w.hosts[0]
	procs := w.startAll(settings...)
	run(first, "doctor")
	for _, h := range w.hosts {
		want := fmt.Sprintf(", started, %s, https://%[1]s.example.com:2380, https://%[1]s.example.com:2379, false", h.name)
		wantContains(t, "the members", w.admin(h, "member", "list"), want)
	}

	snapshot := filepath.Join(w.dir, "snapshot.db")
	w.endpoint = "https://" + w.clientHost(first) + ":2379"
	w.admin(first, "cert", "issue", "root")
	w.client("put", "key", "saved")
	w.client("snapshot", "save", snapshot)
	stop(procs)

	w.wipeDisk(first)
	for _, h := range w.hosts {
		run(h, "restore", snapshot, "--yes", "--restore-cas", "keep")
	}
	procs = w.startAll(settings...)
	wantContains(t, "the restored key", w.client("get", "key"), "saved")
	stop(procs)

	// A member restarts although it cannot resolve its own entry.
	writeFile(t, filepath.Join(w.hosts[1].home, "etc", "resolv.conf"), "nameserver 127.0.0.1\n")
	writeFile(t, filepath.Join(w.hosts[1].home, "etc", "hosts"), "10.0.1.10 infra0.example.com\n10.0.1.12 infra2.example.com\n")
	stop(w.startAll(settings...))

	w.run(first, "recover", "--yes", "--data-dir", "default.conclave")
	survivor := w.start(first, settings...)
	survivor.AwaitOutput(serveTimeout, servesSecurely)
	wantContains(t, "the recovered key", w.client("get", "key"), "saved")
	survivor.Stop()

	// The host record is found by the entry's name, even for another data directory.
	last := w.hosts[2]
	w.wipeDisk(last)
	writeFile(t, file, "data-dir: new-disk\ninitial-cluster: "+w.staticList()+"\n")
	run(last, "reset", "--forget-cluster", "--yes")
	if _, err := os.Stat(filepath.Join(last.home, "etc", "conclave", "membership", last.name+".json")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the host record remains: %v", err)
	}
}
