package engines

import (
	"regexp"
	"strings"
)

const restoreGuide = "docs/restore.md"

// surviveDisasters restores and recovers the cluster of the production guide while a client writes. No step edits a file.
func (p production) surviveDisasters() {
	const settings = "cat /etc/conclave/conclave.yaml /etc/conclave/conclave.env"
	before := strings.TrimSpace(p.members[0].Run(settings))
	p.workstation.Daemon("writer", "while sleep 0.2; do conclave put tick \"$(date)\" || true; done")

	p.putAndShip("newest")
	p.refuseHiddenBackups()
	p.restoreAll("")
	expect(p.t, p.workstation, "conclave get --print-value-only state", "newest")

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
func (p production) putAndShip(value string) {
	result := p.workstation.Until(timeout, "conclave put -w json state "+value)
	written := regexp.MustCompile(`"revision":(\d+)`).FindStringSubmatch(result)[1]

	sendFile(p.workstation, "backup.key", p.members[0], ".")
	p.members[0].Until(timeout, `preview=$(conclave restore --dry-run --decrypt-key-file backup.key -w json)
		test "$(grep -o '"revision":[0-9]*' <<<"$preview" | cut -d: -f2)" -ge `+written)
	p.members[0].Run("rm backup.key")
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
	h.Run("test -d /var/lib/conclave/member")
}

// restoreAll takes three steps on each host. The key arrives on standard input, as it does over ssh.
func (p production) restoreAll(flags string) {
	key := p.workstation.Run("cat backup.key")
	for _, h := range p.members {
		h.Run(docBlock(p.t, restoreGuide, "systemctl stop"))
	}
	for _, h := range p.members {
		p.t.Log(h.Run("printf %s '" + key + "' | conclave restore --decrypt-key-file - --yes " + flags))
		h.Run("systemctl start --no-block conclave")
	}

	p.workstation.Until(timeout, allHealthy)
	for _, h := range p.members {
		h.Until(timeout, "! grep -r AGE-SECRET-KEY-1 /var/lib/conclave/restore-request /root")
		h.Run("test ! -e /var/lib/conclave/restore-request")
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
	p.workstation.Until(timeout, allHealthy)
}
