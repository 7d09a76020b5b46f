//go:build interop

package cluster_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

const servesSecurely = "serving client traffic securely"

// registryLAN is a lan whose hub runs a discovery service.
type registryLAN struct {
	*lan
	t        *testing.T
	service  *process
	url      string
	endpoint string // of client
}

// newRegistryLAN returns hosts with a default route, and a discovery URL for all of them.
func newRegistryLAN(t *testing.T, size int) *registryLAN {
	t.Helper()
	t.Parallel()
	needRoot(t)
	w := &registryLAN{lan: newLAN(t, size), t: t}
	for _, h := range w.hosts {
		mustRun(t, "", "ip", "-n", h.namespace, "route", "add", "default", "via", hubAddr)
	}

	service := "http://" + hubAddr + ":8087"
	w.service = launch(t, "discovery", w.hub.home, w.hub.command(conclave, "discovery", "serve", "--listen-discovery-urls", service)...)
	testkit.UntilNoError(t, serveTimeout, "a discovery URL", func() error {
		out, err := tryRun("", "", w.hub.command("curl", "-fsS", "--noproxy", "*", fmt.Sprintf("%s/new?size=%d", service, size))...)
		w.url = strings.TrimSpace(out)
		return err
	})
	return w
}

// shareSecret puts a cluster secret into its default place on all hosts.
func (w *registryLAN) shareSecret() {
	secret := newSecret(w.t, w.t.TempDir())
	for _, h := range w.hosts {
		mustRun(w.t, "", "install", "-D", "-m", "600", secret, filepath.Join(h.home, "etc", "conclave", "cluster.secret"))
	}
}

// named wraps a command line so that it runs on the host, with its host name.
func (h *host) named(argv ...string) []string {
	const script = `echo "$0" >/proc/sys/kernel/hostname && exec "$@"`
	return append([]string{"unshare", "--uts", "sh", "-c", script, h.name + ".example.com"}, h.command(argv...)...)
}

func (w *registryLAN) run(h *host, args ...string) string {
	w.t.Helper()
	return mustRun(w.t, h.home, h.named(append([]string{conclave}, args...)...)...)
}

// admin runs a client command with the credentials of the host's member.
func (w *registryLAN) admin(h *host, args ...string) string {
	w.t.Helper()
	return mustRun(w.t, h.home, h.named(append([]string{"env", "ETCD_DATA_DIR=default.conclave", conclave}, args...)...)...)
}

// client runs a command on the first host, with the certificate that restartAndRestore issues.
func (w *registryLAN) client(args ...string) string {
	w.t.Helper()
	flags := []string{"--endpoints", w.endpoint, "--cacert", "ca.pem", "--cert", "root.pem", "--key", "root-key.pem"}
	return w.run(w.hosts[0], append(flags, args...)...)
}

// serve adds the discovery URL to a command line, starts it on all hosts, and waits until they serve.
func (w *registryLAN) serve(argv ...string) (procs []*process) {
	w.t.Helper()
	for _, h := range w.hosts {
		procs = append(procs, launch(w.t, h.name, h.home, h.named(append(argv, "--discovery", w.url)...)...))
	}
	for _, p := range procs {
		p.AwaitOutput(serveTimeout, servesSecurely)
	}
	return procs
}

// listeners returns the addresses on which a host listens.
func (w *registryLAN) listeners(h *host) (addrs []string) {
	w.t.Helper()
	for line := range strings.Lines(mustRun(w.t, "", "ip", "netns", "exec", h.namespace, "ss", "-Hltn")) {
		addrs = append(addrs, strings.Fields(line)[3])
	}
	slices.Sort(addrs)
	return addrs
}

// restartAndRestore calls check after a restart, after conclave restore, and after --restore-from on new disks.
func (w *registryLAN) restartAndRestore(procs []*process, check func(when string)) {
	w.t.Helper()
	stop := func() {
		for _, p := range procs {
			p.Stop()
		}
	}

	stop()
	procs = w.serve(conclave)
	check("after a restart")

	snapshot := filepath.Join(w.dir, "snapshot.db")
	w.admin(w.hosts[0], "cert", "issue", "root")
	w.client("put", "key", "saved")
	w.client("snapshot", "save", snapshot)
	w.client("put", "key", "lost")
	stop()

	for _, h := range w.hosts {
		w.run(h, "restore", snapshot, "--yes", "--restore-cas", "keep", "--discovery", w.url, "--data-dir", "default.conclave")
	}
	procs = w.serve(conclave)
	check("after conclave restore")
	wantContains(w.t, "the restored key", w.client("get", "key"), "saved")
	stop()

	for _, h := range w.hosts {
		mustRun(w.t, h.home, "rm", "-r", "default.conclave", "etc/conclave/membership")
	}
	procs = w.serve(conclave, "--restore-from", snapshot, "--restore-cas", "keep")
	check("after --restore-from")
	wantContains(w.t, "the restored key", w.client("get", "key"), "saved")
	stop()
}

func TestNamespacesRoot_discoveryURLFormsTheCluster(t *testing.T) {
	w := newRegistryLAN(t, 3)
	w.shareSecret()
	procs := w.serve(conclave)

	check := func(when string) {
		for _, h := range w.hosts {
			want := fmt.Sprintf(", started, %s, https://%s:2380, https://%[2]s:2379, false", h.name, h.addr)
			wantContains(t, "the members "+when, w.admin(h, "member", "list"), want)
			if got := w.listeners(h); !slices.Equal(got, []string{"*:2379", h.addr + ":2380"}) {
				t.Errorf("%s listens on %v %s", h.name, got, when)
			}
		}
	}
	check("at first")

	procs[0].AwaitOutput(serveTimeout, "registering as infra0 at https://10.0.1.10:2380")
	wantContains(t, "status", w.admin(w.hosts[0], "status"), "3 of 3")

	w.endpoint = "https://" + w.hosts[1].addr + ":2379"
	w.restartAndRestore(procs, check)
}

func TestNamespacesRoot_discoveryURLIgnoresAnotherDefaultRoute(t *testing.T) {
	w := newRegistryLAN(t, 1)
	w.shareSecret()
	h := w.hosts[0]
	for _, command := range []string{
		"link add nat0 type veth peer name nat1", "addr add 10.0.2.15/24 dev nat0", "link set nat0 up", "link set nat1 up",
		"route replace default dev nat0",
	} {
		mustRun(t, "", append([]string{"ip", "-n", h.namespace}, strings.Fields(command)...)...)
	}

	p := w.serve(conclave)[0]
	p.AwaitOutput(serveTimeout, "registering as infra0 at https://"+h.addr+":2380")
	p.Stop()
}

func TestNamespacesRoot_discoveryURLWithoutSecretRegistersNothing(t *testing.T) {
	w := newRegistryLAN(t, 2)
	h := w.hosts[0]
	waiting := launch(t, h.name, h.home, h.named(conclave, "--discovery", w.url)...)
	waiting.AwaitOutput(serveTimeout, "not registering", "--initial-advertise-peer-urls", "--cluster-secret-file")

	if got := w.listeners(h); len(got) > 0 {
		t.Errorf("listens on %v", got)
	}
	registry := mustRun(t, "", w.hub.command("curl", "-fsS", "--noproxy", "*", w.url)...)
	if strings.Contains(registry, "2380") {
		t.Errorf("the registry has a member: %s", registry)
	}
	waiting.Kill()

	// The same URL and directory work with a secret, also after a crash between the registration and the formation.
	w.shareSecret()
	registered := launch(t, h.name, h.home, h.named(conclave, "--discovery", w.url)...)
	registered.AwaitOutput(serveTimeout, "1 of 2 members have registered")
	registered.Kill()
	for _, p := range w.serve(conclave) {
		p.Stop()
	}
}

// Up to 0.7.0, these were the default URLs of a member with a discovery URL.
func TestNamespacesRoot_discoveryURLKeepsMemberOnLocalhost(t *testing.T) {
	w := newRegistryLAN(t, 1)
	w.shareSecret()
	h := w.hosts[0]
	procs := w.serve(conclave,
		"--listen-peer-urls", "https://localhost:2380", "--initial-advertise-peer-urls", "https://localhost:2380",
		"--listen-client-urls", "https://localhost:2379", "--advertise-client-urls", "https://localhost:2379")

	w.endpoint = "https://localhost:2379"
	w.restartAndRestore(procs, func(when string) {
		wantContains(t, "the members "+when, w.admin(h, "member", "list"), ", default, https://localhost:2380, https://localhost:2379, ")
		if got := w.listeners(h); !slices.Equal(got, []string{"127.0.0.1:2379", "127.0.0.1:2380"}) {
			t.Errorf("listens on %v %s", got, when)
		}
	})
}
