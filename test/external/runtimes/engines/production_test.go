package engines

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/test/external/runtimes/hosts"
	"github.com/conclave-kv/conclave/test/testproc"
)

const (
	productionGuide = "docs/production.md"
	settingsFile    = "/etc/conclave/conclave.yaml"
	secretFile      = "/etc/conclave/cluster.secret"
	guideBucket     = "s3://backups/prod"
	showProcess     = "systemctl show --property MainPID conclave"
	allHealthy      = "conclave status | grep 'Healthy: 3 of 3 members, tolerates 1 failure'"
)

// production has the machines of the production guide. The workstation also serves DNS and S3.
type production struct {
	t           *testing.T
	members     []*hosts.Host
	workstation *hosts.Host
	bucket      string // the URL that stands for guideBucket
}

// newProduction returns a workstation, a bucket and the hosts m1, m2 and so on, on which conclave has not started.
// The tests have no network, so run `.ci/tool seaweedfs` first.
func newProduction(t *testing.T, members int, start func(*testing.T, string) *hosts.Host) production {
	p := production{t: t, workstation: installPackage(t, "workstation")}
	p.bucket = p.createBucket()
	p.workstation.Run("ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519")

	for i := range members {
		h := start(t, fmt.Sprint("m", i+1))
		p.allowSSH(h)
		p.members = append(p.members, h)
	}
	return p
}

// allowSSH lets the workstation log in to a host by its name, as a user who may run sudo.
func (p production) allowSSH(h *hosts.Host) {
	h.Run("useradd --create-home admin")
	h.WriteFile("/etc/sudoers.d/admin", "admin ALL=(ALL) NOPASSWD: ALL\n")
	h.WriteFile("/home/admin/.ssh/authorized_keys", p.workstation.Run("cat .ssh/id_ed25519.pub"))

	p.workstation.Run(fmt.Sprintf(`cat >>.ssh/config <<-END
		Host %s
		HostName %s
		User admin
		StrictHostKeyChecking accept-new
		END`, h.Name, h.Addr))
	p.workstation.Until(timeout, "ssh "+h.Name+" sudo true")
}

// Three hosts and a workstation follow the production guide twice. The second time changes no key, file or process.
func TestSystemd_productionGuide(t *testing.T) {
	p := newProduction(t, 3, installPackage)
	last := p.members[2]
	p.publishRecords()

	p.followGuide()
	p.monitor()
	before := p.fingerprint()

	p.followGuide()
	p.monitor()
	if after := p.fingerprint(); after != before {
		t.Errorf("the repetition has changed\n%s\nto\n%s", before, after)
	}

	p.renewFromTimer()

	// The checklist. The host that reboots has had its package upgraded.
	for _, h := range p.members {
		h.Until(timeout, "conclave doctor")
	}
	p.upgradePackage(last)
	last.Stop()
	p.workstation.Until(timeout, "conclave put greeting hello")
	last.Boot()
	p.workstation.Until(timeout, allHealthy)

	p.surviveDisasters()
}

func (p production) block(text string, pairs ...string) string {
	p.t.Helper()
	return docBlock(p.t, productionGuide, text, pairs...)
}

// sendFile stands in for scp -p.
func sendFile(from *hosts.Host, file string, to *hosts.Host, folder string) {
	from.Run("cp --preserve=mode " + file + " /share")
	to.Run("mv /share/" + filepath.Base(file) + " " + folder)
}

func (p production) publishRecords() {
	var addresses []string
	resolver := "echo nameserver " + p.workstation.Addr + " >/etc/resolv.conf"
	for i, h := range p.members {
		addresses = append(addresses, fmt.Sprint("192.0.2.", i+1), h.Addr)
		h.Run(resolver)
	}

	p.workstation.Run(resolver)
	zone := "@ 300 IN SOA ns hostmaster 1 3600 600 604800 60\n" + p.block("IN SRV", addresses...)
	for _, h := range p.members[3:] {
		zone += fmt.Sprintf("_etcd-server-ssl._tcp 300 IN SRV 0 0 2380 %s\n%[1]s 300 IN A %s\n", h.Name, h.Addr)
	}
	p.workstation.WriteFile("zone", zone)
	p.workstation.WriteFile("Corefile", "example.com {\n file zone\n}\n")
	p.workstation.Daemon("dns", "coredns")
	p.workstation.Until(timeout, "getent hosts m1.example.com")
}

// followGuide runs the guide from the keys to the test of a restore. The pairs are replaced in conclave.yaml.
func (p production) followGuide(pairs ...string) {
	h := p.workstation
	publicKey := p.generateKeys()
	h.WriteFile("conclave.yaml", p.block("discovery-srv:", append(pairs, "age1...", publicKey, guideBucket, p.bucket)...))

	var names []string
	for _, member := range p.members {
		names = append(names, member.Name)
	}
	h.Run(p.block("systemctl enable", "m1 m2 m3", strings.Join(names, " ")))
	h.Run(findMatches(p.t, productionGuide, `\$ (ssh .* status --wait) .*`)[0] + " " + timeout.String())
	expect(p.t, p.members[0], "ps -o user= -C conclave", "conclave")

	p.connectAsRoot()
	p.testRestore()
}

// generateKeys writes the workstation's secret files, and returns the backup's public key.
func (p production) generateKeys() string {
	p.workstation.WriteFile("s3.ini", p.block("aws_access_key_id"))
	p.workstation.Run("chmod 600 s3.ini")
	return regexp.MustCompile(`age1\w+`).FindString(p.workstation.Run(p.block("snapshot keygen")))
}

func (p production) connectAsRoot() {
	p.workstation.Run(p.block("--save-context prod"))
	expect(p.t, p.workstation, "conclave put greeting hello", "OK")
}

func (p production) testRestore() {
	p.workstation.Run(p.block("recovery-key new"))
	if report := p.workstation.Run(p.block("--dry-run", guideBucket, p.bucket)); !strings.Contains(report, "The CAs are kept") {
		p.t.Errorf("a restore would not keep the certificates valid:\n%s", report)
	}
}

func (p production) monitor() {
	if metrics := p.workstation.Run(p.block("issue prometheus")); !strings.Contains(metrics, "etcd_server_has_leader 1") {
		p.t.Errorf("the metrics show no leader:\n%s", metrics)
	}
}

// fingerprint identifies the keys, certificates, usable join tokens and processes that the guide creates.
func (p production) fingerprint() string {
	state := p.workstation.Run(`sha256sum cluster.secret *.key prometheus/*.pem $(find .config/conclave -name '*.pem')
		conclave join-token list | sed '/, used /d; /, revoked /d'`)
	for _, h := range p.members {
		state += h.Run("sha256sum " + secretFile + " " + settingsFile + "; " + showProcess)
	}
	return state
}

// createBucket starts SeaweedFS, and returns the URL of its bucket.
func (p production) createBucket() string {
	h := p.workstation
	tools := strings.TrimSpace(testproc.Run(p.t, hosts.Repository(), ".ci/tool", "seaweedfs"))
	testproc.Run(p.t, "", "cp", filepath.Join(tools, "weed"), h.Path("/usr/local/bin"))
	h.WriteFile("s3/users.json", `{"identities": [{"name": "members", "actions": ["Admin"],
		"credentials": [{"accessKey": "YOUR_ID", "secretKey": "YOUR_SECRET"}]}]}`)
	h.Daemon("s3", "weed server -s3 -s3.config=s3/users.json -dir=s3 -volume.max=64 -master.volumeSizeLimitMB=64 -master.telemetry=false -ip="+h.Addr)

	endpoint := "http://" + h.Addr + ":8333"
	h.Until(timeout, "curl --fail -X PUT --aws-sigv4 aws:amz:us-east-1:s3 --user YOUR_ID:YOUR_SECRET "+endpoint+"/backups")
	return guideBucket + "?endpoint=" + endpoint
}

// renewFromTimer follows the certificate guide, with the workstation as the application's server.
func (p production) renewFromTimer() {
	const units = "/etc/systemd/system/"
	h := p.workstation
	block := func(text string, pairs ...string) string {
		return docBlock(p.t, "docs/issue-certificates.md", text, append(pairs, "root@server$ ", "")...)
	}
	saveUnit := func(name, text string) {
		h.Run("cat >" + units + name + " <<'END'\n" + text + "END\nsystemctl daemon-reload")
	}

	h.Run("useradd --system myapp; systemd-run --unit myapp --property 'ExecReload=/bin/touch /run/reloaded' sleep infinity")
	h.Run(block("user add web") + block("certs web/*"))
	saveUnit("myapp-cert.service", block("[Service]"))
	saveUnit("myapp-cert.timer", block("[Timer]"))
	h.Run(block("systemctl enable"))
	h.Until(timeout, "journalctl -u myapp-cert | grep 'due for renewal'")

	// Instead of waiting for 60 days, force the renewal, and let the timer elapse at once.
	h.Run("test ! -e /run/reloaded && cp /etc/myapp/certs/web.pem before.pem")
	saveUnit("myapp-cert.service", block("[Service]", "cert renew", "cert renew --force"))
	saveUnit("myapp-cert.timer", block("[Timer]", "OnCalendar=daily", "OnActiveSec=1\nAccuracySec=1ms", "DelaySec=6h", "DelaySec=1"))
	h.Run("systemctl restart myapp-cert.timer")
	h.Until(timeout, "test -e /run/reloaded && ! cmp before.pem /etc/myapp/certs/web.pem")
	expect(p.t, h, "cd /etc/myapp/certs; runuser -u myapp -- conclave put /app/color blue "+
		"--discovery-srv example.com --cacert ca.pem --cert web.pem --key web-key.pem", "OK")
}

// upgradePackage installs a package with another conclave.yaml. That must change neither the settings nor the process.
func (p production) upgradePackage(h *hosts.Host) {
	const state = "cat " + settingsFile + "; " + showProcess
	before := strings.TrimSpace(h.Run(state))
	h.Run(`package=$(echo /dist/conclave_*_"$(dpkg --print-architecture)".deb)
		dpkg-deb --raw-extract "$package" next
		echo '# A new comment.' >>next/etc/conclave/conclave.yaml
		dpkg-deb -Znone --build next "$(basename "$package")"`)
	h.Run(docBlock(p.t, "docs/install.md", "dpkg -i"))
	expect(p.t, h, state, before)
}
