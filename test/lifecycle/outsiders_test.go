//go:build linux

package lifecycle_test

import (
	"slices"
	"time"
)

// beyondPeerTimeout exceeds the ten seconds that a host without a host record waits for unresponsive peers.
const beyondPeerTimeout = 13 * time.Second

// waiting reports whether h was started without data.
func (h *host) waiting() bool { return h.started && h.data == blank }

func (m *model) mayStartOutsider(h *host) bool { return !h.hasData() && m.mayStart(h) }

// mayStart reports whether the documentation promises that starting h creates no second cluster.
func (m *model) mayStart(h *host) bool {
	switch {
	case h.started || h.peers == nil, m.neighbor != nil && !h.member:
		return false
	case m.autopilot && h.member && m.count((*host).hasData) > m.size()/2: // autopilot would readmit it
		return false
	case h.data == stale && m.count(func(o *host) bool { return o.started && o.data == stale }) > 0:
		return false // two of these could form a quorum of their old cluster
	}

	// With autopilot, a removed member responds as a host without data.
	empty := m.hostsWhere(func(o *host) bool {
		wouldRun := o == h || o.started
		appearsEmpty := o.data == blank || (m.autopilot && !o.member)
		return wouldRun && appearsEmpty
	})
	return !slices.ContainsFunc(empty, func(o *host) bool { return m.mayFormCluster(o, empty) })
}

// mayFormCluster reports whether h may form a cluster while the empty hosts run. With a host record, all hosts
// that h lists or has recorded must be empty. Otherwise it only needs enough empty hosts without a
// record.
func (m *model) mayFormCluster(h *host, empty []*host) bool {
	listed := h.initialMembers
	founders := len(h.initialMembers)/2 + 1
	switch {
	case m.autopilot && !h.member: // discovery does not list it
		return false
	case m.autopilot:
		listed = m.hostsWhere((*host).isMember)
		founders = m.clusterSize
	case !slices.Contains(h.peers, "new"):
		return false
	}

	absent := func(o *host) bool { return !slices.Contains(empty, o) }
	if h.record != nil {
		return !slices.ContainsFunc(slices.Concat(listed, h.record.members), absent)
	}
	return m.count(func(o *host) bool { return o.record == nil && !absent(o) && slices.Contains(listed, o) }) >= founders
}

// startOutsiders starts hosts that must not serve, with their usual command lines. They keep
// running, so later steps check them again.
func (w *world) startOutsiders(hosts ...*host) {
	for _, h := range hosts {
		if w.mayStart(h) {
			w.start(h)
		}
	}
	w.watchOutsiders(3*time.Second, hosts...)
}

// watchOutsiders checks that no outsider serves, for some time or until the hosts have exited.
func (w *world) watchOutsiders(limit time.Duration, hosts ...*host) {
	isRunning := func(h *host) bool { return !h.hasExited() }
	for deadline := time.Now().Add(limit); slices.ContainsFunc(hosts, isRunning) && time.Now().Before(deadline); time.Sleep(250 * time.Millisecond) {
		w.checkOutsiders()
	}
}
