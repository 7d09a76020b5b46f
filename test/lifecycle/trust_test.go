//go:build linux

package lifecycle_test

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
)

func (w *world) newCert(user string) *cert {
	return &cert{user: user, dir: fmt.Sprint(user, w.newID())}
}

// trustDomain returns the trust domain of the CA that has signed c.
func (w *world) trustDomain(c *cert) string {
	pair, err := tls.LoadX509KeyPair(w.path(c.file()), w.path(c.keyFile()))
	must(err)
	return pair.Leaf.URIs[0].Host
}

func issueArgs(c *cert) []string {
	return []string{"cert", "issue", "--profile", "client", "--cn", c.user, "--out", c.dir}
}

func (w *world) offlineArgs(c *cert, h *host) []string {
	return append(issueArgs(c), "--data-dir", h.dataDir(), "--host-key-file", h.hostKey())
}

// newAdmin issues the operator a root certificate on the host of a member. This is the documented
// way back in, so it must work whatever happened before.
func (w *world) newAdmin(h *host) {
	c := w.newCert("root")
	w.run("", w.offlineArgs(c, h)...)
	w.issuedOffline(c, h)
	w.cluster.certs[c] = valid
	w.admin = c
	w.writers.use(w.newClient(c, false))
}

func (w *world) issueOnline(user string) {
	c := w.newCert(user)
	w.ctl("", issueArgs(c)...)
	w.issuedOnline(c, w.endpointHost(nil), w.admin)
}

func (w *world) issueOffline(target string) {
	user, name, _ := strings.Cut(target, "@")
	c := w.newCert(user)
	h := w.host(name)
	if h.hasData() {
		w.run("", w.offlineArgs(c, h)...)
	} else if _, err := w.try(w.offlineArgs(c, h)...); err != nil {
		return // issuance may fail on a former member's host
	}
	w.issuedOffline(c, h)
}

// renew renews a copy, so that the old certificate can still be checked.
func (w *world) renew(user string) {
	old := w.renewableCert(user)
	c := w.newCert(user)
	h := w.endpointHost(nil)
	w.sh("cp -a %s %s", old.dir, c.dir)
	w.run("", clientArgs(c, h, "cert", "renew", "--force", c.file())...)
	w.issuedOnline(c, h, old)
}

func (w *world) revoke(user string) {
	c := w.validCert(user)
	w.ctl("already", "cert", "revoke", "--only", c.file())
	w.cluster.certs[c] = revoked
	w.expectRenewalRefused(c)
}

// expectRenewalRefused tries to renew certificates that have lost their access, as a forgotten timer would.
func (w *world) expectRenewalRefused(c *cert) {
	if c == nil || c.branch != "" || w.mixedVersions() {
		return
	}

	via := w.endpointHost(nil)
	renew := []string{"cert", "renew", "--force", c.file()}
	commands := [][]string{clientArgs(w.admin, via, renew...)}
	for _, h := range w.hosts {
		if h == via || h.down() { // a stopped member has missed the change
			commands = append(commands, slices.Concat(renew, []string{"--data-dir", h.dataDir(), "--host-key-file", h.hostKey()}))
		}
	}

	for _, args := range commands {
		if _, err := w.try(args...); err == nil {
			fail(revocation, "%s was renewed", c.file())
		}
	}
}

func (w *world) revokeUser(user string) {
	w.eventually(available, func() error {
		_, err := w.try(clientArgs(w.admin, w.endpointHost(nil), "cert", "revoke", "--user", user)...)
		if err != nil && user == "root" { // the attempt can have revoked the operator's certificate
			w.newAdmin(w.endpointHost(nil))
		} else if err != nil { // the command fails if the cluster knows no certificate of the user
			w.issueOnline(user)
		}
		return err
	})
	w.mark(revoked, func(c *cert) bool { return c.user == user })
	w.everRevoked[user] = true
}

func (w *world) enableAuth(string) {
	w.ctl("", "auth", "enable")
	w.auth = true
}

// deleteUser also creates a new user with the same name. The old certificates must not authenticate as that user.
func (w *world) deleteUser(user string) {
	w.ctl("user name not found", "user", "delete", user)
	w.ctl("user name already exists", "user", "add", user, "--no-password")
	w.ctl("", "user", "grant-role", user, "app")
	w.changeRule(user, noRule)
	w.expectRenewalRefused(w.renewableCert(user))
	w.mark(orphaned, func(c *cert) bool { return c.user == user })
	w.everRevoked[user] = true
}

// deleteUserUnseen replaces a user while authentication is disabled. A watch of the old user then never sees a state
// in which it lacks the permission, and must end all the same.
func (w *world) deleteUserUnseen(user string) {
	const key = keyPrefix + "watched"
	w.enableAuth("")
	w.issueOnline(user)
	c := w.certs[len(w.certs)-1]
	h := w.endpointHost(nil)

	var watch io.ReadCloser
	w.eventually(validCertWorks, func() (err error) {
		watch, err = w.newClient(c, true).watch(h, key, w.timeout)
		return err
	})
	defer watch.Close()
	w.record("# keep a watch of %s open on %s with %s", key, h.name, c.file())

	w.ctl("", "auth", "disable")
	w.deleteUser(user)
	w.enableAuth("")

	w.ctl("", "put", key, "secret")
	if received, err := io.ReadAll(watch); os.IsTimeout(err) || bytes.Contains(received, []byte(`"events"`)) {
		fail(revocation, "%s continues the watch of %s: %s", h.name, c.file(), received)
	}
}

// rotateCA sends about half of the requests through a member's data directory.
func (w *world) rotateCA(string) {
	id := w.newID()
	if h := w.endpointHost(nil); id%2 == 0 && !h.previousRelease {
		w.runOnHost(h, "cert", "ca", "rotate", "--data-dir", h.dataDir(), "--host-key-file", h.hostKey())
	} else {
		w.ctl("", "cert", "ca", "rotate")
	}

	w.ca = id
	w.oldCAs = true
}

func (w *world) retireCA(string) {
	if w.admin.ca != w.ca {
		w.newAdmin(w.endpointHost(nil))
	}
	w.ctl("nothing to retire", "cert", "ca", "retire", "--yes")
	w.mark(revoked, func(c *cert) bool { return c.ca != w.ca })
	w.oldCAs = false
}

func (w *world) evict(h *host) {
	via := w.endpointHost(h)
	id := w.memberID(h)
	w.listMembers(h)
	w.newAdmin(via) // the operator's certificate can originate from h
	w.run(alreadyRemoved, clientArgs(w.admin, via, "member", "evict", id, "--yes")...)
	w.model.evict(h)
	w.cluster.certs[w.admin] = valid
	w.recordRemoval(h)
}

// rotateSecret leaves the old file on the hosts: members need no new one.
func (w *world) rotateSecret(string) {
	w.secret = fmt.Sprint("secret", w.newID())
	w.ctl("", "cluster-secret", "rotate", "--out", w.secret)
}

func (w *world) forgetSecret(string) {
	w.ctl("", "cluster-secret", "forget")
	w.sh("rm -f m?/etc/cluster.secret")
	w.secret = ""
}

func (w *world) newRecoveryKey(string) {
	w.recoveryKey = fmt.Sprint("recovery", w.newID(), ".key")
	w.ctl("", "recovery-key", "new", "--replace", "--out", w.recoveryKey)
}
