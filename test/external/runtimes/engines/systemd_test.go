package engines

import (
	"fmt"
	"testing"

	"github.com/conclave-kv/conclave/test/external/runtimes/hosts"
)

const bootCheck = "systemctl is-active multi-user.target"

// startSystemd returns a host that has booted with systemd.
func startSystemd(t *testing.T, name string) *hosts.Host {
	t.Helper()
	h := hosts.Start(t, hosts.Options{Name: name, Systemd: true})
	h.Until(timeout, bootCheck)
	return h
}

// installPackage returns a host that runs systemd, and has the package conclave.
func installPackage(t *testing.T, name string) *hosts.Host {
	t.Helper()
	h := startSystemd(t, name)
	h.Run("cd /dist\n" + docBlock(t, "docs/install.md", "dpkg -i"))
	return h
}

// awaitBootWithoutQuorum checks that the host boots while its member runs and is not ready.
func awaitBootWithoutQuorum(t *testing.T, h *hosts.Host, unit string) {
	t.Helper()
	h.Until(timeout, bootCheck+"; ss -Hltn sport 2380 | grep .")
	expect(t, h, "systemctl show --value --property SubState "+unit, "start")
}

// Two hosts form a cluster from a static list. One of them then boots alone, and its member is ready only once the other is back.
func TestSystemd_bootWithoutQuorum(t *testing.T) {
	first := installPackage(t, "m1")
	second := installPackage(t, "m2")
	first.Run("conclave cluster-secret new --out " + secretFile)
	sendFile(first, secretFile, second, "/etc/conclave")
	for _, h := range []*hosts.Host{first, second} {
		h.Run(fmt.Sprintf(`cat >>/etc/conclave/conclave.yaml <<-END
			name: %s
			initial-advertise-peer-urls: https://%[2]s:2380
			listen-peer-urls: https://%[2]s:2380
			advertise-client-urls: https://%[2]s:2379
			listen-client-urls: https://%[2]s:2379,https://127.0.0.1:2379
			initial-cluster: m1=https://%[3]s:2380,m2=https://%[4]s:2380
			END`, h.Name, h.Addr, first.Addr, second.Addr))
		h.Run("systemctl enable --now --no-block conclave")
	}
	first.Until(timeout, "systemctl is-active conclave; conclave status")
	first.Run("systemctl enable --now conclave-backup.timer; systemctl start conclave-backup; ls /var/lib/conclave-backup/*.db")

	second.Stop()
	first.Reboot()
	awaitBootWithoutQuorum(t, first, "conclave")
	first.Run("journalctl --unit conclave | grep 'Stopped conclave'") // by the shutdown
	first.Run("systemd-run --no-block --unit application --property After=conclave.service --remain-after-exit true")
	expect(t, first, "systemctl show --value --property ActiveState application", "inactive")

	second.Boot()
	first.Until(timeout, "systemctl is-active conclave; systemctl is-active application; conclave status")
}

func TestSystemd_etcdUnitBootsWithoutQuorum(t *testing.T) {
	h := installPackage(t, "m1")
	h.WriteFile("/etc/default/etcd", "ETCD_INITIAL_CLUSTER=m1=http://localhost:2380,m2=http://localhost:22380\n")
	h.Run("dpkg -i /dist/conclave-etcd-compat_*_all.deb; systemctl enable etcd")
	h.Reboot()
	awaitBootWithoutQuorum(t, h, "etcd")
}
