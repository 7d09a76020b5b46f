package engines

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/test/external/runtimes/hosts"
)

const (
	restoreCommand = "conclave restore /srv/backup.db --yes"
)

// dropIn returns a script that adds settings to conclave.service, in a folder of units.
func dropIn(folder, settings string) string {
	folder += "/systemd/system/conclave.service.d"
	return "mkdir -p " + folder + "; printf '[Service]\n" + settings + "\n' >" + folder + "/own.conf\n"
}

// With each kind of unit, restore either takes effect or refuses. So do reset and recover.
func TestSystemd_restoreUsesTheUnitsDirectory(t *testing.T) {
	h := installPackage(t, "m1")
	expect(t, h, `systemd-run --quiet --pipe --property EnvironmentFile=/src/host/access/testdata/forms.env env -0 |
		grep -z ^V | sort -z | tr '\n\0' '|\n' | diff - /src/host/access/testdata/forms.want`, "")

	h.Run("conclave cluster-secret new --out " + secretFile + "; systemctl enable --now conclave")
	h.Until(timeout, "conclave cert issue root --out certs")
	h = h.Session(t, `client() { conclave --endpoints https://127.0.0.1:2379 --cacert certs/ca.pem --cert certs/root.pem --key certs/root-key.pem "$@"; }`)
	spoilAfterBackup(h, "conclave")
	refuseOtherUnits(t, h)

	// The drop-ins of the manual need no flag, and neither does an etcd.service that is not used.
	h.Run("dpkg -i /dist/conclave-etcd-compat_*_all.deb\n" +
		"echo passphrase | systemd-creds encrypt --name key-passphrase - /etc/conclave/key-passphrase.cred\n" +
		dropIn("/etc", "CacheDirectory=conclave\nReadWritePaths=/srv\n"+
			"CapabilityBoundingSet=CAP_NET_BIND_SERVICE\nAmbientCapabilities=CAP_NET_BIND_SERVICE\n"+
			"LoadCredentialEncrypted=key-passphrase:/etc/conclave/key-passphrase.cred") +
		"echo CLOUDSDK_CONFIG=/var/cache/conclave >>/etc/conclave/conclave.env; systemctl daemon-reload")
	wantRefusal(t, h, "cp /srv/backup.db /tmp; conclave restore /tmp/backup.db --yes", "PrivateTmp=yes")
	h.Run(restoreCommand + " --restore-cas keep")
	wantRestored(t, h, "conclave")

	// etcd.service takes over the host, which keeps the data of conclave.service.
	h.Run("systemctl disable --now conclave; mv " + secretFile + " /root; systemctl enable --now etcd")
	h = h.Session(t, `client() { conclave --endpoints http://127.0.0.1:2379 "$@"; }`)
	spoilAfterBackup(h, "etcd")
	wantRefusal(t, h, restoreCommand, "etcd.service runs conclave")
	wantRefusal(t, h, restoreCommand+" --name m1 --data-dir /var/lib/etcd", `"/var/lib/etcd/default" has one`)

	// After the loss of the directory, only the unit knows the member's user.
	h.Run("rm -r /var/lib/etcd/default; " + restoreCommand + " --name m1 --data-dir /var/lib/etcd/default 2>&1 | grep 'has no data'")
	wantRestored(t, h, "etcd")
}

// refuseOtherUnits changes the stopped service in each way that selects another directory. No member has run there, so
// only systemd shows it.
func refuseOtherUnits(t *testing.T, h *hosts.Host) {
	const (
		withoutFile = "sed -i s/^CONCLAVE_CONFIG_FILE/#\\&/ /etc/conclave/conclave.env\n"
		wrapper     = "printf '#!/bin/sh\nexec /usr/bin/conclave --data-dir /srv/data\n' | install /dev/stdin /usr/local/bin/conclave\n"
		template    = "printf '[Service]\nExecStart=conclave --data-dir /srv/%%i\n[Install]\nWantedBy=multi-user.target\n' " +
			">/etc/systemd/system/conclave@.service\n"
		undo = "cp conclave.env /etc/conclave; rm -rf {/etc,/run,/usr/lib}/systemd/system/conclave{.service.d,@.service} " +
			"/etc/systemd/system/*/conclave@* /usr/local/bin/conclave; systemctl enable conclave"
	)
	h.Run("cp /etc/conclave/conclave.env .; echo data-dir: /srv/data >/srv/other.yaml; echo CONCLAVE_CONFIG_FILE=/srv/other.yaml >/srv/other.env")

	for _, kind := range []struct{ change, refusal string }{
		{withoutFile + dropIn("/etc", "Environment=CONCLAVE_DATA_DIR=/srv/data"), "does not take them from"},
		{dropIn("/usr/lib", "EnvironmentFile=/srv/other.env"), "does not take them from"},
		{dropIn("/run", "ExecStart=\nExecStart=conclave --config-file /srv/other.yaml"), "own command line"},
		{dropIn("/etc", "BindPaths=/srv:/var/lib/conclave"), "may see another /var/lib/conclave"},
		{wrapper, "such as a wrapper"},
		{template + "systemctl enable conclave@data", "conclave@.service runs conclave"},
		{template + "systemctl disable conclave", "conclave@.service runs conclave"},
	} {
		h.Run(kind.change + "\nsystemctl daemon-reload")
		for _, command := range []string{restoreCommand + " --restore-cas keep", "conclave reset --yes", "conclave recover --yes"} {
			wantRefusal(t, h, "/usr/bin/"+command, kind.refusal)
		}
		h.Run(undo)
	}
}

// spoilAfterBackup saves a snapshot, overwrites its key, and stops the unit. The session defines the command client.
func spoilAfterBackup(h *hosts.Host, unit string) {
	h.Until(timeout, "client put state good")
	h.Run("rm -f /srv/backup.db; client snapshot save /srv/backup.db; chmod 644 /srv/backup.db; client put state bad; systemctl stop " + unit)
}

func wantRestored(t *testing.T, h *hosts.Host, unit string) {
	t.Helper()
	h.Run("systemctl start --no-block " + unit)
	h.Until(timeout, "systemctl is-active "+unit)
	expect(t, h, "client get state --print-value-only", "good")
}

func wantRefusal(t *testing.T, h *hosts.Host, script, reason string) {
	t.Helper()
	if out, err := h.Try(script); err == nil || !strings.Contains(err.Error(), reason) {
		t.Fatalf("%s: want a refusal with %q, got: %v\n%s", script, reason, err, out)
	}
}
