package engines

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/external/runtimes/hosts"
)

const (
	restoreGuide = "docs/restore.md"
	// guideDiscovery has the lines of the production guide by which hosts find each other.
	guideDiscovery = "discovery-srv: example.com\ncluster-size: 3\nautopilot: true"
)

// The backups are restored, and then a snapshot of etcd replaces them.
func TestSystemd_restoreWithStaticList(t *testing.T) {
	p := newProduction(t, 3, installPackage)
	var list []string
	for _, h := range p.members {
		list = append(list, h.Name+"=https://"+h.Addr+":2380")
	}
	p.startWithBackups(guideDiscovery, "initial-cluster: "+strings.Join(list, ","))
	p.restoreNewest()

	// The snapshot has revision 41. The usual margin alone would then let the revision go back.
	p.workstation.Run("for i in $(seq 50); do conclave put filler $i; done")
	before := p.putAndShip("ahead")

	snapshot := testkit.Gunzip(t, filepath.Join(hosts.Repository(), "test/snapshots/testdata/etcd-3.5/snapshot.db.gz"))
	for _, h := range p.members {
		if err := os.WriteFile(h.Path("/srv/etcd.db"), snapshot, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	p.stop(p.members)
	_, refusal := p.members[0].Try("conclave restore /srv/etcd.db --yes") // the bucket has newer backups
	confirmation := regexp.MustCompile(`--restore-incarnation \w+`).FindString(fmt.Sprint(refusal))
	if confirmation == "" {
		t.Fatalf("the snapshot has replaced newer backups without a question: %v", refusal)
	}
	p.restore(p.members, "/srv/etcd.db "+confirmation)
	p.members[0].Until(timeout, "{ conclave doctor || true; } | tr -s ' \\n' ' ' | grep 'also has backups of another cluster'")

	for _, h := range p.members {
		h.Run("sed -i 's|" + guideBucket + "|&-from-etcd|' " + settingsFile + "; systemctl restart conclave")
	}
	p.members[0].Until(timeout, allHealthy)
	p.wantNoKey()
	p.members[0].Run("conclave cert issue root --save-context restored")
	expect(t, p.members[0], "conclave get state", "")
	p.members[0].Run("conclave get '' --prefix --keys-only | grep .")
	p.members[0].Run(`test "$(conclave get state -w json | grep -o '"revision":[0-9]*' | cut -d: -f2)" -gt ` + before)
}

func TestSystemd_restoreWithDiscoveryURL(t *testing.T) {
	p := newProduction(t, 3, installPackage)
	p.workstation.Daemon("discovery", "conclave discovery serve --listen-discovery-urls http://0.0.0.0:8087")
	url := p.workstation.Until(timeout, "curl --fail 'http://"+p.workstation.Addr+":8087/new?size=3'")
	p.startWithBackups(guideDiscovery, "discovery: "+strings.TrimSpace(url))
	p.restoreNewest()
}

// One of the four hosts is a standby. The second time, the operator forgets a member.
func TestSystemd_restoreWithStandbyAndForgottenHost(t *testing.T) {
	p := newProduction(t, 4, installPackage)
	p.publishRecords()
	p.startWithBackups()
	p.workstation.Until(timeout, "conclave status | grep -i standby")
	p.restoreNewest()

	p.putAndShip("forgotten")
	var others, forgotten []*hosts.Host
	voters := p.workstation.Run("conclave member list")
	for _, h := range p.members {
		if forgotten == nil && strings.Contains(voters, " "+h.Name+",") {
			forgotten = append(forgotten, h)
		} else {
			others = append(others, h)
		}
	}

	p.stop(others)
	// Until the member has noticed that its leader is gone, restore refuses to run beside it.
	forgotten[0].Until(timeout, "{ conclave status || true; } | grep -E '^"+forgotten[0].Name+" +voter +no leader'")
	p.restore(others, "")
	for _, h := range others {
		h.Until(timeout, "{ conclave status || true; } 2>&1 | grep 'the old cluster still runs'")
	}

	p.stop(forgotten)
	p.restore(forgotten, "")
	p.awaitHealthy()
	p.wantNoKey()
	expect(t, p.workstation, "conclave get --print-value-only state", "forgotten")
}

// startWithBackups follows the production guide, with the pairs replaced in its settings, and starts a client.
func (p production) startWithBackups(pairs ...string) {
	p.followGuide(pairs...)
	p.startWriter()
}

func (p production) startWriter() {
	p.workstation.Daemon("writer", "while sleep 0.2; do conclave put tick \"$(date)\" || true; done")
}

func (p production) restoreNewest() {
	p.putAndShip("newest")
	p.restoreAll("")
	expect(p.t, p.workstation, "conclave get --print-value-only state", "newest")
}

// surviveDisasters restores and recovers the cluster of the production guide while a client writes. No step edits a file.
func (p production) surviveDisasters() {
	const settings = "cat /etc/conclave/conclave.yaml /etc/conclave/conclave.env"
	before := strings.TrimSpace(p.members[0].Run(settings))
	p.startWriter()

	p.refuseHiddenBackups()
	p.restoreNewest()

	p.putAndShip("good")
	target := strings.TrimSpace(p.workstation.Run("sleep 1; date -u +%FT%TZ; sleep 2"))
	p.putAndShip("bad")
	p.restoreAll("--restore-to " + target)
	expect(p.t, p.workstation, "conclave get --print-value-only state", "good")

	p.recoverQuorum()
	expect(p.t, p.workstation, "conclave get --print-value-only state", "good")
	expect(p.t, p.members[0], settings, before)
}

// putAndShip sets the key "state", and waits until the backups have it.
func (p production) putAndShip(value string) (revision string) {
	result := p.workstation.Until(timeout, "conclave put -w json state "+value)
	written := regexp.MustCompile(`"revision":(\d+)`).FindStringSubmatch(result)[1]

	sendFile(p.workstation, "backup.key", p.members[0], ".")
	p.members[0].Until(timeout, `preview=$(conclave restore --dry-run --decrypt-key-file backup.key -w json)
		test "$(grep -o '"revision":[0-9]*' <<<"$preview" | cut -d: -f2)" -ge `+written)
	p.members[0].Run("rm backup.key")
	return written
}

// refuseHiddenBackups names a file that root can read, and the service cannot.
func (p production) refuseHiddenBackups() {
	h := p.members[0]
	p.workstation.Run("conclave snapshot save snapshot.db")
	sendFile(p.workstation, "snapshot.db", h, "/tmp")
	h.Run("systemctl stop conclave")
	if out, err := h.Try("conclave restore /tmp/snapshot.db --restore-cas keep --yes"); err == nil || !strings.Contains(err.Error(), "PrivateTmp") {
		p.t.Errorf("a snapshot in /tmp: %v\n%s", err, out)
	}
	h.Run("test -d /var/lib/conclave/member; systemctl start conclave")
}

// restoreAll takes three steps on each host.
func (p production) restoreAll(flags string) {
	p.stop(p.members)
	p.restore(p.members, flags)
	p.awaitHealthy()
	p.wantNoKey()
}

// awaitHealthy waits until every host is a healthy member. A standby counts, because it becomes a learner.
func (p production) awaitHealthy() {
	p.workstation.Until(timeout, fmt.Sprintf("conclave status | grep 'Healthy: %d of %[1]d members, tolerates 1 failure'", len(p.members)))
}

func (p production) stop(members []*hosts.Host) {
	for _, h := range members {
		h.Run(docBlock(p.t, restoreGuide, "systemctl stop"))
	}
}

// restore requests the restore on each host, and starts it. The key arrives on standard input, as it does over ssh.
func (p production) restore(members []*hosts.Host, args string) {
	key := p.workstation.Run("cat backup.key")
	for _, h := range members {
		p.t.Log(h.Run("printf %s '" + key + "' | conclave restore --decrypt-key-file - --yes " + args))
		h.Run("systemctl start --no-block conclave")
	}
}

func (p production) wantNoKey() {
	key := strings.TrimSpace(p.workstation.Run("grep AGE-SECRET-KEY backup.key"))
	for _, h := range p.members {
		h.Until(timeout, "test ! -e /var/lib/conclave/restore-request")
		expect(p.t, h, "grep -rsl "+key+" /var/lib/conclave /var/log /etc /root /tmp || true", "")
	}
}

// recoverQuorum loses two disks. Autopilot adds their hosts again.
func (p production) recoverQuorum() {
	survivor := p.members[0]
	for _, h := range p.members[1:] {
		h.Run("systemctl stop conclave; find /var/lib/conclave -mindepth 1 -delete")
	}

	survivor.Run("systemctl stop conclave")
	p.t.Log(survivor.Run("conclave recover --yes"))
	for _, h := range p.members {
		h.Run("systemctl start --no-block conclave")
	}
	p.awaitHealthy()
}
