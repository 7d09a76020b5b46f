//go:build linux

package lifecycle_test

import (
	"maps"
	"slices"

	"github.com/conclave-kv/conclave/test/testproc"
)

// model is what an operator who has read the documentation knows about the cluster.
type model struct {
	cluster
	stores
	disks         *diskCopy // taken since the last change of the members, their host keys or their target size
	hosts         []*host
	certs         []*cert
	backup        *backup // the newest one
	recoverAdvice string  // what the last recover printed, until the next restore
	evictions     int     // a restore does not undo these: the hosts are still stolen
	logins        bool    // a login rule was added, even if it is gone now
	lastID        int
	lineage       int // identifies the cluster, and the successors that hosts recognize as such

	// With autopilot, discovery lists the members, and the neighbor if there is one.
	autopilot   bool
	neighbor    *host // the only member of another cluster with the same secret
	clusterSize int   // --cluster-size
	target      int   // the target size, which is never below the number of members
}

// cluster is the replicated state, apart from keys and members. A restore or a recovery replaces it
// with an earlier copy.
type cluster struct {
	step        int // when this copy was current
	auth        bool
	upgraded    bool   // the newest feature level is active
	ca          int    // identifies the CA that signs
	oldCAs      bool   // there are CAs to retire
	secret      string // file with the current cluster secret, if there is one
	recoveryKey string // file with the recovery key, if there is one
	certs       map[*cert]validity
	recorded    map[*cert]bool  // the inventory has the certificate and its origin
	everRevoked map[string]bool // users who were revoked or deleted
	evicted     map[int]bool    // by host.machine
	rules       map[string]rule // the login rule of each user
}

func (c cluster) clone() cluster {
	c.certs = maps.Clone(c.certs)
	c.recorded = maps.Clone(c.recorded)
	c.everRevoked = maps.Clone(c.everRevoked)
	c.evicted = maps.Clone(c.evicted)
	c.rules = maps.Clone(c.rules)
	return c
}

type validity int

const (
	unspecified validity = iota // the documentation allows both outcomes
	valid
	revoked
	orphaned // its user was deleted: rejected while authentication is enabled
	suspect  // an eviction may have revoked it: once rejected, it is revoked
)

// cert is a client certificate.
type cert struct {
	user, dir string
	ca        int
	origins   []int  // machines that signed it, or a certificate that it was requested with
	branch    string // in the OIDC token that it was issued for; empty if it is not from a login
}

type dataState int

const (
	blank  dataState = iota
	intact           // of a current member
	stale            // of a removed member, of a replaced cluster, or diverged
)

// host is a machine with a fixed name.
type host struct {
	name            string
	machine         int   // changes when the machine is replaced
	formerMachines  []int // the machines that had this name before
	key             int   // changes when the host key is lost, alone or with the machine
	member          bool
	data            dataState
	started         bool     // and not stopped; a host that is not a member can have exited
	previousRelease bool     // runs the previous release
	initialMembers  []*host  // its --initial-cluster
	peers           []string // the flags by which it finds its cluster; nil if it was never configured
	lastKnownState  cluster  // the state when it last served
	hasCopy         bool     // of its data directory, taken since the last membership change
	clone           *host    // a stopped copy of the whole host, rejected since the last membership change
	record          *record  // nil if it has never served, or has lost the file
	usesDiscovery   bool     // its last start was with --discovery-exec

	runtime
}

// record is the host record: the cluster membership that a host stores outside the data directory.
type record struct {
	lineage int
	members []*host
}

func (h *host) up() bool       { return h.member && h.data == intact && h.started }
func (h *host) down() bool     { return h.data == intact && !h.started }
func (h *host) outsider() bool { return h.started && h.data != intact }
func (h *host) isMember() bool { return h.member }
func (h *host) hasData() bool  { return h.data == intact }

type backup struct {
	cluster
	file      string
	writes    testproc.Writes // acknowledged before it was taken
	keys      []int           // the members' host keys
	domain    string          // the trust domain of its CAs
	evictions int
	diverged  bool // the cluster was restored or recovered since, so it may lack what the backup has
	// hasOlderBranches says that its directory also has files from before a restore, a recovery or a rollback.
	hasOlderBranches bool
}

func (m *model) newID() int {
	m.lastID++
	return m.lastID
}

func (m *model) hostsWhere(matches func(*host) bool) []*host {
	return slices.DeleteFunc(slices.Clone(m.hosts), func(h *host) bool { return !matches(h) })
}

func (m *model) count(matches func(*host) bool) int { return len(m.hostsWhere(matches)) }
func (m *model) size() int                          { return m.count((*host).isMember) }
func (m *model) quorum() bool                       { return m.count((*host).up) > m.size()/2 }
func (m *model) allUp() bool                        { return m.count((*host).up) == m.size() }

// othersUp reports whether all members except h are up.
func (m *model) othersUp(h *host) bool {
	return m.count(func(o *host) bool { return o != h && o.up() }) == m.size()-1
}

// mayWipe reports whether the cluster can be brought back without the data of h.
func (m *model) mayWipe(h *host) bool {
	return h.hasData() && (m.count((*host).hasData) > 1 || m.backup != nil)
}

// mixedVersions reports whether a member runs the previous release.
func (m *model) mixedVersions() bool {
	return m.count(func(h *host) bool { return h.previousRelease }) > 0
}

// quorumWithout reports whether the cluster has a quorum now, and after h is removed.
func (m *model) quorumWithout(h *host) bool {
	others := m.count(func(o *host) bool { return o != h && o.up() })
	return h.member && m.quorum() && others > (m.size()-1)/2
}

// membershipChanged forgets the copies of data directories. Members that are rolled back across a
// membership change can form a quorum of the old configuration, which Raft cannot prevent. A clone
// may no longer find a member that knows of its rejection.
func (m *model) membershipChanged() {
	m.disks = nil
	for _, h := range m.hosts {
		h.hasCopy = false
		h.clone = nil
	}
}

// validCert returns the oldest valid certificate of a user, or nil.
func (m *model) validCert(user string) *cert {
	return m.findValid(func(c *cert) bool { return c.user == user })
}

// renewableCert is validCert without the certificates from logins.
func (m *model) renewableCert(user string) *cert {
	return m.findValid(func(c *cert) bool { return c.user == user && c.branch == "" })
}

func (m *model) findValid(matches func(*cert) bool) *cert {
	for _, c := range m.certs {
		if matches(c) && m.cluster.certs[c] == valid {
			return c
		}
	}
	return nil
}

// mark sets the validity of the matching certificates. A revocation is final.
func (m *model) mark(v validity, matches func(*cert) bool) {
	for _, c := range m.certs {
		if matches(c) && m.cluster.certs[c] != revoked {
			m.cluster.certs[c] = v
		}
	}
}

// issuedOffline adds a certificate that was signed with the data directory of h.
func (m *model) issuedOffline(c *cert, h *host) {
	serving := h.up() && m.quorum()
	c.ca = h.lastKnownState.ca
	c.origins = []int{h.machine}
	if serving {
		c.ca = m.ca
	}
	m.certs = append(m.certs, c)
	m.recorded[c] = serving
	switch {
	case m.evicted[h.machine]:
		m.cluster.certs[c] = revoked
	case m.recorded[c], h.data == intact && c.ca == m.ca && !m.everRevoked[c.user]:
		m.cluster.certs[c] = valid
	}
}

// issuedOnline adds a certificate that member h signed at the request of another certificate.
func (m *model) issuedOnline(c *cert, h *host, requester *cert) {
	c.ca = m.ca
	c.origins = append(slices.Clone(requester.origins), h.machine)
	m.certs = append(m.certs, c)
	m.cluster.certs[c] = valid
	m.recorded[c] = m.recorded[requester]
}

func (m *model) evict(h *host) {
	m.mark(suspect, func(c *cert) bool { return !m.recorded[c] && m.cluster.certs[c] != orphaned })
	m.mark(suspect, func(c *cert) bool { // an eviction also matches by name and member ID
		return m.cluster.certs[c] != orphaned && slices.ContainsFunc(c.origins, func(o int) bool { return slices.Contains(h.formerMachines, o) })
	})
	m.mark(revoked, func(c *cert) bool { return m.recorded[c] && slices.Contains(c.origins, h.machine) })
	m.evicted[h.machine] = true
	m.secret = ""
	m.ca = m.newID()
	m.oldCAs = true
	m.evictions++
}

// restoredOn starts a new family, unless the records of the hosts make the restored cluster a successor.
func (m *model) restoredOn(hosts []*host) {
	if slices.ContainsFunc(hosts, func(h *host) bool { return h.record == nil || h.record.lineage != m.lineage }) {
		m.lineage = m.newID()
	}
}

// rewind returns to an earlier state with the same CAs. Later revocations still hold, unless the
// command announced that they are lost. Certificates from later logins are rejected.
func (m *model) rewind(earlier cluster, announced bool) {
	current := m.cluster
	m.cluster = earlier.clone()
	m.upgraded = true
	for c, v := range current.certs {
		if (v == revoked || v == orphaned) && !announced && m.cluster.certs[c] != revoked {
			m.cluster.certs[c] = v
		}
	}
	m.mark(revoked, func(c *cert) bool { return c.branch != "" && !m.recorded[c] })
	if !announced {
		for user, r := range m.rules {
			m.rules[user] = min(r, current.rules[user])
		}
	}
}

// replaceCAs returns to an earlier state, but with new CAs and the given secret, and without login rules.
func (m *model) replaceCAs(earlier cluster, secret string) {
	m.cluster = earlier.clone()
	m.upgraded = true
	m.ca = m.newID()
	m.oldCAs = false
	m.secret = secret
	m.recoveryKey = ""
	m.mark(revoked, func(*cert) bool { return true })
	clear(m.rules)
}
