//go:build linux

package lifecycle_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
)

// mayDamage reports whether the cluster has a majority that can repair h.
func (m *model) mayDamage(h *host) bool { return m.size() >= 3 && m.allUp() && h.up() }

// damage kills a member, flips bits in one of its files, and starts it again. The member must repair
// itself, so the model does not change. The part is a key of damageable.
func (w *world) damage(target string) {
	part, name, _ := strings.Cut(target, "@")
	h := w.host(name)
	w.eventually(available, func() error { // checksums are added in the background
		if state, err := os.ReadFile(w.path(h.database())); err != nil || !bytes.Contains(state, []byte(digestBucket)) {
			return errors.Join(err, errors.New(h.name+" has no checksums"))
		}
		return nil
	})
	w.halt(syscall.SIGKILL, h)
	w.flipEach(h.dataDir()+"/"+damageTargets[part].file, damageTargets[part].text)
	// A disk that needs many repairs in a day counts as failing.
	w.sh("rm -f %s/member/repairs.json", h.dataDir())
	w.start(h)
}

const digestBucket = "checksums"

// damageTargets has the files that damage changes, and a text that occurs in their live data.
var damageTargets = map[string]struct{ file, text string }{
	"keys":        {"member/snap/db", keyPrefix},
	"users":       {"member/snap/db", "root"},
	"vote":        {"member/wal/log-meta", "CurrentTerm"},
	"identity":    {"member/identity.json", "name"},
	"certificate": {"pki/peer.pem", "MII"},
}

// deletableFiles has the files that loseFile deletes, relative to the host's directory.
var deletableFiles = map[string]string{
	"record":    "etc/membership/*.json",
	"host-key":  "etc/host.key",
	"formation": "data/formation.json",
	"identity":  "data/member/identity.json",
	"claims":    "data/member/claims.json",
	"database":  "data/member/snap/db",
}

func (m *model) mayLoseFile(target string) bool {
	part, name, _ := strings.Cut(target, "@")
	return m.mayDamage(m.host(name)) && (part != "formation" || m.autopilot)
}

// loseFile kills a member, deletes one of its files, and starts it again. Without its identity it
// may exit with a remedy. Otherwise it must serve again without an operator.
func (w *world) loseFile(target string) {
	part, name, _ := strings.Cut(target, "@")
	h := w.host(name)
	w.halt(syscall.SIGKILL, h)
	w.sh("rm -f %s/%s %s/member/repairs.json", h.name, deletableFiles[part], h.dataDir())
	w.start(h)

	switch part {
	case "host-key":
		h.key = w.newID()
		w.disks = nil
		w.settle()
		w.newAdmin(h) // succeeds once the new key decrypts the CA keys
	case "identity":
		w.eventually(available, func() error {
			if !h.hasExited() && !ready(h, requestTimeout) {
				return fmt.Errorf("%s neither serves nor exits", h.name)
			}
			return nil
		})
		if h.hasExited() {
			w.followDirectoryAdvice(h)
		}
	}
}

// loseRecord deletes the record of a stopped host. If it also loses its data, it cannot know its cluster.
func (w *world) loseRecord(h *host) {
	w.sh("rm %s", h.recordFile())
	h.record = nil
}

// flipEach flips a bit in every occurrence of text, in place.
func (w *world) flipEach(path, text string) {
	data, err := os.ReadFile(w.path(path))
	must(err)
	if !bytes.Contains(data, []byte(text)) {
		fail(testError, "%s does not contain %q", path, text)
	}
	flipped := []byte(text)
	flipped[0] ^= 1
	w.record("# in %s, overwrite each %q with %q", path, text, flipped)
	must(os.WriteFile(w.path(path), bytes.ReplaceAll(data, []byte(text), flipped), 0o600))
}
