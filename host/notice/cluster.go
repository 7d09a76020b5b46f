package notice

import (
	"net"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// A Member has the replicated facts about one member.
type Member struct {
	Name                 string
	PeerURLs, ClientURLs []string
	// HostKey is the public key, or "" if the member has registered none.
	HostKey string
}

// Cluster compares a member with the others.
type Cluster struct {
	Self   Member
	Others []Member
	// FormedAlone is set if Self was the only founding member.
	FormedAlone bool
}

// ClusterOf returns the Cluster of the member with an identity.
func ClusterOf(view *fsm.View, id datadir.Identity) Cluster {
	c := Cluster{FormedAlone: !id.Joining && len(id.Members) == 1}
	for _, m := range view.Members.All() {
		certified, _ := view.Ledger.Certified(m.ID)
		facts := Member{Name: m.Name, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs, HostKey: certified.GetHostKey()}
		if m.ID == id.MemberID {
			c.Self = facts
		} else {
			c.Others = append(c.Others, facts)
		}
	}
	return c
}

// Notices returns warnings about settings that suit only a cluster on one host.
func (c Cluster) Notices() []*Notice {
	return slices.Concat(c.sharedHostKey(), c.localClientsOnly())
}

// sharedHostKey finds a key that was copied with an image. Members on one host share theirs by design.
func (c Cluster) sharedHostKey() []*Notice {
	if c.Self.HostKey == "" {
		return nil
	}

	names := []string{c.Self.Name}
	copied := false
	for _, m := range c.Others {
		if m.HostKey == c.Self.HostKey {
			names = append(names, m.Name)
			copied = copied || !sameHost(m, c.Self)
		}
	}
	if !copied {
		return nil
	}

	slices.Sort(names)
	return []*Notice{health.HostKeyShared.New(health.Args{"members": strings.Join(names, ", ")}).Notice()}
}

// localClientsOnly finds a member that has kept the client URLs of a single member. If a cluster formed with
// several members that all serve only their own hosts, that is taken to be deliberate.
func (c Cluster) localClientsOnly() []*Notice {
	if len(c.Self.ClientURLs) == 0 || !allLocal(c.Self.ClientURLs) {
		return nil
	}

	for _, m := range c.Others {
		onAnotherHost := !allLocal(m.PeerURLs) && !sameHost(m, c.Self)
		unintended := c.FormedAlone || !allLocal(m.ClientURLs)
		if onAnotherHost && unintended {
			return []*Notice{health.LocalClientsOnly.New(health.Args{"urls": strings.Join(c.Self.ClientURLs, ", ")}).Notice()}
		}
	}
	return nil
}

// sameHost reports whether two members have a host name or an address in common.
func sameHost(a, b Member) bool {
	return slices.ContainsFunc(a.PeerURLs, func(x string) bool {
		return slices.ContainsFunc(b.PeerURLs, func(y string) bool { return hostOf(x) == hostOf(y) })
	})
}

// allLocal reports whether no other host can reach any of the URLs.
func allLocal(urls []string) bool {
	return !slices.ContainsFunc(urls, func(u string) bool { return !net.ParseIP(hostOf(u)).IsLoopback() })
}

// hostOf returns the host of a URL, with one spelling for localhost and socket files.
func hostOf(url string) string {
	host := strings.ToLower(doctor.HostOf(url))
	if host == "" || host == "localhost" || host == "::1" {
		return "127.0.0.1"
	}
	return host
}
