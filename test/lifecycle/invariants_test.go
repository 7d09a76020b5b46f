//go:build linux

package lifecycle_test

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/base/feature"
	"github.com/conclave-kv/conclave/test/testproc"
)

type invariant string

const (
	durable        invariant = "every acknowledged write is readable"
	oneCluster     invariant = "at most one cluster accepts writes"
	revocation     invariant = "a revoked certificate stays rejected"
	validCertWorks invariant = "a valid certificate works"
	tokenRefused   invariant = "a token that no login rule allows is refused"
	tokenWorks     invariant = "a token that a login rule allows obtains a certificate"
	available      invariant = "the documented commands succeed and bring the cluster back"
	healthAccurate invariant = "doctor and /readyz fail while clients cannot work"
	ownCluster     invariant = "no host changes its cluster"
	copyStops      invariant = "a copy of a member stops, and says what to do"
	statusReports  invariant = "status reports what is wrong with discovery or the flags"
	shipping       invariant = "continuous backup ships every acknowledged write"
	conflicts      invariant = "the cluster reports a conflict if and only if its store has changes that it lacks"
	backupsKept    invariant = "the backups of a branch that was left behind stay untouched"
	asksToChoose   invariant = "a restore asks if and only if no branch continues all others"
	exactState     invariant = "--restore-from gives the state of a snapshot file, at a raised revision"
	beginsClosed   invariant = "a cluster begins with authentication on if and only if that is its default"
	testError      invariant = "the test itself works"
)

type violation struct {
	invariant invariant
	detail    string
}

// fail ends the sequence. runSequence recovers the panic.
func fail(broken invariant, format string, args ...any) {
	panic(&violation{broken, fmt.Sprintf(format, args...)})
}

// check verifies all invariants. It runs after every step.
func (w *world) check() {
	if w.quorum() {
		w.settle()
		w.checkWrites()
		w.checkTokens(w.hostsWhere((*host).up)...)
		w.logIn()
		w.checkCertificates(w.hostsWhere((*host).up)...)
		w.checkBackups()
		for _, h := range w.hostsWhere((*host).up) {
			h.lastKnownState = w.cluster.clone()
			h.record = &record{w.lineage, w.hostsWhere((*host).isMember)}
		}
	} else {
		w.checkHealthReports()
	}
	w.checkOutsiders()
	w.checkNeighbor()
}

// await waits until try succeeds for every member that is up.
func (w *world) await(try func(*host) error) {
	for _, h := range w.hostsWhere((*host).up) {
		w.eventually(available, func() error {
			w.checkRunning()
			return try(h)
		})
	}
}

func (w *world) checkRunning() {
	for _, h := range w.hostsWhere((*host).up) {
		if h.hasExited() {
			fail(available, "%s exited: %s", h.name, testproc.Tail(h.process.Output(), 2))
		}
	}
}

// settle waits until the members serve and have completed what they do in the background after a
// change. The model assumes that the next step starts from there.
func (w *world) settle() {
	if w.cluster.certs[w.admin] != valid {
		w.await(func(h *host) error {
			if !ready(h, requestTimeout) {
				return fmt.Errorf("%s is not ready", h.name)
			}
			return nil
		})
		w.newAdmin(w.endpointHost(nil))
	}

	c := w.writers.client.Load()
	w.await(w.writers.put)
	w.await(func(h *host) error {
		id, err := w.checkAllVoters(c, h)
		return errors.Join(err, w.checkLevelRaised(c, h), checkCurrentKeys(c, h, id), w.checkHostRecord(h))
	})
}

// checkHostRecord returns an error unless h has recorded the addresses of the other members.
func (w *world) checkHostRecord(h *host) error {
	text, err := os.ReadFile(w.path(h.recordFile()))
	for _, o := range w.hostsWhere((*host).isMember) {
		if err == nil && o != h && !strings.Contains(string(text), o.PeerURL) {
			err = fmt.Errorf("%s lacks %s at %s: %s", h.recordFile(), o.name, o.PeerURL, text)
		}
	}
	return err
}

// checkAllVoters returns an error unless h knows that all members are voters. It returns the ID of h.
func (w *world) checkAllVoters(c *client, h *host) (uint64, error) {
	type server struct{ Suffrage string }
	var report struct {
		ID        string                     `json:"member_id"`
		Newest    struct{ Servers []server } `json:"membership"`
		Committed struct{ Servers []server } `json:"agreed_membership"`
	}
	if err := c.call(h, "conclave/debug/raft", struct{}{}, &report); err != nil {
		return 0, err
	}
	if !slices.Equal(report.Newest.Servers, slices.Repeat([]server{{"voter"}}, w.size())) || report.Committed.Servers != nil {
		return 0, fmt.Errorf("%s reports %+v, want %d voters", h.name, report, w.size())
	}
	return strconv.ParseUint(report.ID, 16, 64)
}

func (w *world) checkLevelRaised(c *client, h *host) error {
	var status struct{ Level, Capable int }
	err := c.call(h, "conclave/upgrade/status", struct{}{}, &status)
	raisePending := status.Level < feature.OldestServed || (w.upgraded && status.Level != status.Capable)
	if err == nil && raisePending {
		err = fmt.Errorf("%s is at feature level %d of %d", h.name, status.Level, status.Capable)
	}
	return err
}

// checkAuthentication returns an error if h does not respond. A setting other than the model's is a violation.
func (w *world) checkAuthentication(h *host) error {
	var status struct{ Enabled bool }
	err := w.writers.client.Load().call(h, "auth/status", struct{}{}, &status)
	if err == nil && status.Enabled != w.auth {
		fail(beginsClosed, "%s has authentication enabled: %t, want %t", h.name, status.Enabled, w.auth)
	}
	return err
}

// checkCurrentKeys returns an error unless a member has a host key, and a certificate of the newest CA.
func checkCurrentKeys(c *client, h *host, id uint64) error {
	var status struct {
		CAs     []struct{ Generation string }
		Members []struct {
			ID         uint64 `json:",string"`
			Generation string
			HostKey    bool `json:"host_key"`
		}
	}
	if err := c.call(h, "conclave/ca/status", struct{}{}, &status); err != nil {
		return err
	}
	for _, m := range status.Members {
		if m.ID == id && m.HostKey && m.Generation == status.CAs[len(status.CAs)-1].Generation {
			return nil
		}
	}
	return fmt.Errorf("%s (%d) lacks a host key or a current certificate: %+v", h.name, id, status)
}

// checkWrites reads on every member what settle and the writers have written through all of them.
func (w *world) checkWrites() {
	writes := w.writers.Acknowledged()
	w.await(func(h *host) error { return w.checkHostWrites(h, writes) })
}

// checkHostWrites returns an error if h does not respond. A missing write is a violation.
func (w *world) checkHostWrites(h *host, writes testproc.Writes) error {
	keys, err := w.writers.client.Load().keys(h)
	for _, wr := range writes {
		if err == nil && !keys[wr.Key] {
			fail(durable, "%s does not have %s, which %s acknowledged at revision %d", h.name, wr.Key, w.hosts[wr.Writer].name, wr.Revision)
		}
	}
	return err
}

// checkCertificates presents each certificate to one member, and to another one in the next step.
// checkWrites has made every member apply all changes, so a single acceptance is a violation.
func (w *world) checkCertificates(up ...*host) {
	for i, c := range w.certs {
		h := up[(i+w.step)%len(up)]
		want := w.cluster.certs[c]
		if c.branch != "" && !w.auth { // only until authentication is enabled again
			want = revoked
		}
		if want == unspecified || (want == orphaned && !w.auth) {
			continue
		}

		client := w.newClient(c, want == valid)
		w.eventually(validCertWorks, func() error {
			defer client.CloseIdleConnections()
			switch err := client.read(h); {
			case err == nil && (want == revoked || want == orphaned):
				fail(revocation, "%s accepts %s", h.name, c.file())
			case want == suspect && rejected(err):
				w.cluster.certs[c] = revoked
			case err != nil && (want == valid || (!rejected(err) && !errors.Is(err, errDenied))):
				return fmt.Errorf("%s: %w", c.file(), err)
			}
			return nil
		})
	}
}

// probeTimeout limits a request that must not succeed. On a slow machine it can hide a violation
// until the next step, but cannot report a false one.
const probeTimeout = 300 * time.Millisecond

// checkOutsiders verifies that only members with their data serve.
func (w *world) checkOutsiders() {
	for _, h := range w.hostsWhere((*host).outsider) {
		if h.hasExited() || !ready(h, probeTimeout) {
			continue
		}
		err := w.writers.put(h)
		if err != nil { // a second cluster has its own CAs
			c := w.newCert("root")
			if _, err = w.try(w.offlineArgs(c, h)...); err == nil {
				_, err = w.try(clientArgs(c, h, "put", "second", "cluster")...)
			}
		}
		if err == nil {
			fail(oneCluster, "%s accepts writes, but is not a member of the cluster", h.name)
		}
		fail(healthAccurate, "/readyz of %s succeeds, but: %v", h.name, err)
	}
}

// checkHealthReports runs while the cluster has no quorum.
func (w *world) checkHealthReports() {
	w.checkRunning()
	up := w.hostsWhere((*host).up)
	for _, h := range up {
		if ready(h, probeTimeout) {
			fail(healthAccurate, "/readyz of %s succeeds without a quorum", h.name)
		}
	}

	if len(up) == 0 {
		return
	}
	h := w.endpointHost(nil)
	args := clientArgs(w.admin, h, "doctor")
	if w.step%2 == 0 {
		args = append([]string{"doctor"}, w.serverFlags(h)...)
	}
	if out, err := w.try(args...); err == nil {
		fail(healthAccurate, "doctor succeeds without a quorum:\n%s", out)
	}
}
