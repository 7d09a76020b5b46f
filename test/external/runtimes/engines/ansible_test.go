package engines

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	ansibleGuide = "docs/ansible.md"
	passwordHash = "$2b$10$m0dK1rYl4vQ0qTq3n5Zc5uJ6s8o2cX1hBv7eW9yTgUaRkLpNiDfGe"
	goodSetting  = "max-txn-ops: 256"
	badSetting   = "max-txn-ops: many"
)

// recap matches the line that sums up a run for one host.
var recap = regexp.MustCompile(`(?m)^m\d +: ok=.*$`)

// The playbook of the package builds and maintains a cluster on hosts that have only ssh, sudo and Python.
// Each step begins with the cluster that the previous one has left.
func TestAnsible_lifeCycle(t *testing.T) {
	p := newProduction(t, 3, startSystemd)
	p.publishRecords()
	p.writeInventory()

	p.play()
	p.members[0].Run(allHealthy)
	p.connectAsRoot()
	p.testRestore()
	p.workstation.Run("conclave user get web")
	p.wantNoChange()

	p.changeSettingWhileWriting()
	p.stopAtBadSetting()
	p.completePendingRestarts()
	p.refuseRiskyUsers()
	p.replaceHost()
}

// writeInventory fills in the example inventory, and writes the files that it names.
func (p production) writeInventory() {
	h := p.workstation
	h.Run("cp /usr/share/doc/conclave/deploy/ansible/inventory.yaml /dist/conclave_*_$(dpkg --print-architecture).deb .")
	p.edit("inventory.yaml", "conclave_VERSION_amd64.deb", strings.TrimSpace(h.Run("ls *.deb")))
	p.edit("inventory.yaml", "age1...", p.generateKeys())
	p.edit("inventory.yaml", guideBucket, p.bucket)
	p.edit("inventory.yaml", "#conclave_users_file", "conclave_users_file")

	h.WriteFile("users.yaml", docBlock(p.t, ansibleGuide, "authentication: on"))
	p.edit("users.yaml", "users:\n", "users:\n  - {name: alice, password-hash: "+passwordHash+", roles: [web]}\n")
}

// edit replaces text in a file of the workstation.
func (p production) edit(file, from, to string) {
	p.t.Helper()
	text := p.workstation.Run("cat " + file)
	if !strings.Contains(text, from) {
		p.t.Fatalf("%s lacks %q", file, from)
	}
	p.workstation.WriteFile(file, strings.Replace(text, from, to, 1))
}

// tryPlay runs the playbook with its most detailed output, in which there must be no secret.
func (p production) tryPlay(flags string) (string, error) {
	p.t.Helper()
	command := strings.TrimSpace(docBlock(p.t, ansibleGuide, "ansible-playbook"))
	out, err := p.workstation.Try("LC_ALL=C.UTF-8 ANSIBLE_PIPELINING=true " + command + " --diff -vvv " + flags + " 2>&1")
	p.t.Logf("%s %s\n%s", command, flags, strings.Join(recap.FindAllString(out, -1), "\n"))

	// The lines of the cluster secrets, and their common beginning as the module slurp encodes it.
	secret := p.workstation.Run(`grep -Ehx '[[:alnum:]+/]{64}' *.secret; head -c 60 cluster.secret | base64 -w0`)
	for _, text := range append(strings.Fields(secret), "YOUR_SECRET", passwordHash) {
		if strings.Contains(out, text) {
			p.t.Errorf("the playbook has printed the secret %s", text)
		}
	}
	return out, err
}

// ending returns the part of the playbook's output that explains a failure.
func ending(out string) string { return out[max(0, len(out)-6000):] }

func (p production) play(flags ...string) string {
	p.t.Helper()
	out, err := p.tryPlay(strings.Join(flags, " "))
	if err != nil {
		p.t.Fatalf("the playbook has failed: %v\n%s", err, ending(out))
	}
	return out
}

func (p production) wantFailure(flags, message string) {
	p.t.Helper()
	if out, err := p.tryPlay(flags); err == nil || !strings.Contains(out, message) {
		p.t.Fatalf("the playbook did not fail with %q: %v\n%s", message, err, ending(out))
	}
}

func (p production) wantNoChange() {
	p.t.Helper()
	summary := strings.Join(recap.FindAllString(p.play(), -1), "\n")
	if strings.Count(summary, " changed=0 ") != len(p.members) {
		p.t.Errorf("a repetition has changed something:\n%s", summary)
	}
}

// processes identifies the members' processes.
func (p production) processes() (ids []string) {
	for _, h := range p.members {
		ids = append(ids, h.Run(showProcess))
	}
	return ids
}

// wantRestarted compares the members' processes with earlier ones.
func (p production) wantRestarted(before []string, want ...string) {
	p.t.Helper()
	var restarted []string
	for i, id := range p.processes() {
		if id != before[i] {
			restarted = append(restarted, p.members[i].Name)
		}
	}
	if !slices.Equal(restarted, want) {
		p.t.Fatalf("%v have restarted, want %v", restarted, want)
	}
}

func (p production) changeSettingWhileWriting() {
	h := p.workstation
	h.Run(`systemd-run --unit writer --uid root --working-directory /root sh -c '
		for i in $(seq 100000); do conclave put written/$i x && echo written/$i >>acknowledged; sleep 0.2; done'`)
	h.Until(timeout, "test -s acknowledged")
	before := p.processes()

	p.edit("inventory.yaml", "autopilot: true", "autopilot: true\n      "+goodSetting)
	p.play()
	p.wantRestarted(before, "m1", "m2", "m3")
	p.wantRestartsInTurn()

	count := strings.TrimSpace(h.Run("wc -l <acknowledged"))
	h.Until(timeout, "test $(wc -l <acknowledged) -gt "+count)
	h.Run("systemctl stop writer; conclave get written/ --prefix --keys-only | sort >stored")
	expect(p.t, h, "sort acknowledged | comm -23 - stored", "")
}

// wantRestartsInTurn checks that each member was ready again before the next one stopped. The hosts share a clock.
func (p production) wantRestartsInTurn() {
	const show = "systemctl show conclave --value --property "
	for i, h := range p.members[1:] {
		ready := strings.TrimSpace(p.members[i].Run(show + "ActiveEnterTimestampMonotonic"))
		h.Run(fmt.Sprintf("test $(%s ActiveExitTimestampMonotonic) -gt %s", show, ready))
	}
}

// stopAtBadSetting leaves m1 unable to start.
func (p production) stopAtBadSetting() {
	before := p.processes()
	p.edit("inventory.yaml", goodSetting, badSetting)
	for range 2 { // a repetition must not continue with the next host
		p.wantFailure("-e conclave_wait_seconds=4", "RETRYING: [m1]: Wait until the service is ready")
		p.wantRestarted(before, "m1")
	}
	p.edit("inventory.yaml", badSetting, goodSetting)
}

// completePendingRestarts repairs m1. The others have a new package and a new file, as after a run that was
// interrupted before their restart.
func (p production) completePendingRestarts() {
	before := p.processes()
	p.upgradePackage(p.members[1])
	p.members[2].Run("cp -p " + settingsFile + " settings; mv settings " + settingsFile)

	p.play()
	p.wantRestarted(before, "m1", "m2", "m3")
	p.wantRestartsInTurn()
}

func (p production) refuseRiskyUsers() {
	for _, change := range []struct{ from, to, step string }{
		{"authentication: on", "authentication: off", "disable authentication"},
		{"web, certificate: true", "web, password-hash: " + passwordHash, "delete user"},
	} {
		p.edit("users.yaml", change.from, change.to)
		p.wantFailure("--limit m1", "because it would: "+change.step)
		p.edit("users.yaml", change.to, change.from)
	}
	p.workstation.Run("conclave apply -f users.yaml --check")
}

// replaceHost empties a host after a rotation, which has made the workstation's secret stale.
func (p production) replaceHost() {
	replaced := p.members[2]
	p.workstation.Run("conclave cluster-secret rotate --out rotated.secret")
	rotated := strings.TrimSpace(p.workstation.Run("sha256sum <rotated.secret"))
	replaced.Run("dpkg --purge conclave; rm -r /etc/conclave /var/lib/conclave")

	const copySecret = " sudo install -o conclave -m 600 /dev/stdin " + secretFile + " <rotated.secret"
	p.workstation.Run("ssh m1" + copySecret)
	p.wantFailure("", "do not all have the same")
	p.workstation.Run("ssh m2" + copySecret)

	p.play("--limit", replaced.Name)
	for _, h := range p.members {
		expect(p.t, h, "sha256sum <"+secretFile, rotated)
	}
	replaced.Run(allHealthy)
}
