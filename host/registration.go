package host

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/peerlist"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host/config"
)

// A host without a member chooses its name and URLs when it registers at a discovery URL or token. They are not
// defaults of the settings, which would also apply to an existing member, and could contradict a registration that
// this host has made before.

// ErrOnlyLocalhost is why a host waits instead of registering.
var ErrOnlyLocalhost = errors.New("not registering, because other hosts cannot reach this member at localhost")

// urlFlags is the remedy for ErrOnlyLocalhost.
const urlFlags = "--name, --initial-advertise-peer-urls, --listen-client-urls and --advertise-client-urls"

// Registering returns a copy of self with which a lookup at a registry is for the name and URLs that this host
// chooses. The lookup stores them in self.
func (h *Host) Registering(self *bootstrap.Self) bootstrap.Self {
	logged := false
	choosing := *self
	choosing.Choose = func(r bootstrap.Registry) (bootstrap.Self, error) {
		hostname, _ := os.Hostname() // without one, the name comes from the address
		g := registration{flags: h.UserConfig, defaults: h.Self(), hostname: hostname, network: config.LocalNetwork(), registry: r}
		chosen, err := g.choose()
		if err != nil {
			return chosen, err
		}

		if !logged {
			h.logRegistration(g, chosen)
			logged = true
		}
		*self = chosen
		return chosen, nil
	}
	return choosing
}

// logRegistration logs what the settings do not show.
func (h *Host) logRegistration(g registration, m bootstrap.Self) {
	_, registered := g.registeredAt(m.PeerURLs)
	fromHost := m.Name != g.defaults.Name || !slices.Equal(m.PeerURLs, g.defaults.PeerURLs)
	mayBeStray := registered && g.defaultsToLocalhost() && !fromHost && g.expectsOtherHosts()
	described := m.Name + " at " + strings.Join(m.PeerURLs, ",")

	switch {
	case mayBeStray:
		h.Log.Warn().Msg("using the existing registration of " + described + ", which other hosts cannot reach; " +
			"for a cluster of several hosts, start all of them with a new discovery URL or token")
	case fromHost && registered:
		h.Log.Info().Msg("already registered as " + described)
	case fromHost && !g.registry.Full():
		h.Log.Info().Msg("registering as " + described + "; to change that, use a new discovery URL or token, and set " + urlFlags)
	}
}

// ListenAsRegistered replaces the default listen URLs, which are on localhost, if this host has chosen other URLs.
// The member then listens as it will after a restart.
func (h *Host) ListenAsRegistered(self bootstrap.Self) error {
	if !h.choseAddress(self.PeerURLs) {
		return nil
	}

	peers, err := config.ParseURLs(strings.Join(self.PeerURLs, ","))
	if err != nil {
		return err
	}
	clients, err := config.ParseURLs(strings.Join(self.ClientURLs, ","))
	if err != nil {
		return err
	}

	h.Config.ListenPeerURLs = config.PeerListenURLs(h.Config, peers, config.LocalNetwork())
	if len(h.UserConfig.ListenClientURLs) == 0 && config.AllSecure(self.ClientURLs) {
		h.Config.ListenClientURLs = config.ClientListenURLs(h.Config, clients)
	}
	return nil
}

// choseAddress reports whether a new member has peer URLs beyond localhost, which no flag has set.
func (h *Host) choseAddress(peerURLs []string) bool {
	return config.RegistersFromHost(h.UserConfig) && !hasPeerURLFlag(h.UserConfig) && !config.OnlyLocal(peerURLs)
}

// restoredClientURLs returns the client URLs of a restored directory, which has only peer URLs.
func (h *Host) restoredClientURLs() []string {
	if h.Restored() && h.choseAddress(h.ID.PeerURLs) && len(h.UserConfig.AdvertiseClientURLs) == 0 {
		return config.ClientURLsAt(h.UserConfig, doctor.HostOf(h.ID.PeerURLs[0]))
	}
	return h.Config.AdvertiseClientURLs.Strings()
}

func hasPeerURLFlag(c config.Config) bool {
	return len(c.AdvertisePeerURLs) > 0 || len(c.ListenPeerURLs) > 0
}

// A registration has the facts from which a host chooses its name and URLs.
type registration struct {
	flags    config.Config  // without defaults
	defaults bootstrap.Self // the flags, or else "default" on localhost
	hostname string
	network  config.Network
	registry bootstrap.Registry
}

// choose returns the member that this host registers, or has registered.
func (g registration) choose() (bootstrap.Self, error) {
	if g.registry.Local {
		return g.defaults, nil
	}
	if !config.RegistersFromHost(g.flags) {
		return g.defaults, g.checkReachable("set " + urlFlags + ", or copy the cluster secret to " + config.DefaultClusterSecretFile +
			" (--cluster-secret-file); then restart")
	}

	m := g.defaults
	if !hasPeerURLFlag(g.flags) {
		m = g.withOwnURLs()
	}
	if config.OnlyLocal(m.PeerURLs) {
		return m, g.checkReachable("this host has no default route that selects its address; set " + urlFlags)
	}
	if g.flags.Name != "" {
		return m, nil
	}

	m.Name = g.nameFor(m.PeerURLs)
	return m, g.checkNameFree(m)
}

// checkReachable keeps a localhost that nobody has asked for from taking a seat in a cluster of several hosts.
func (g registration) checkReachable(remedy string) error {
	onLoopback := func(m bootstrap.Peer) bool { return config.OnlyLocal(m.PeerURLs) }
	oneHost := slices.ContainsFunc(g.registry.Members, onLoopback)
	if !g.defaultsToLocalhost() || !g.expectsOtherHosts() || oneHost || g.registry.Full() { // the lookup refuses a full one
		return nil
	}
	return fmt.Errorf("%w: %s", ErrOnlyLocalhost, remedy)
}

// defaultsToLocalhost reports whether the settings advertise localhost to peers, although no flag names it.
func (g registration) defaultsToLocalhost() bool {
	named := len(g.flags.AdvertisePeerURLs) > 0 || slices.ContainsFunc(g.flags.ListenPeerURLs, config.IsLocal)
	return !named && config.OnlyLocal(g.defaults.PeerURLs)
}

func (g registration) expectsOtherHosts() bool { return !g.registry.Local && g.registry.Size > 1 }

// withOwnURLs returns the defaults with URLs at the address of this host. They stay on localhost if that address
// is unknown, or if they are registered, as versions up to 0.7.0 did.
func (g registration) withOwnURLs() bootstrap.Self {
	m := g.defaults
	addr := g.registeredAddr()
	if earlier, ok := g.registeredAt(m.PeerURLs); addr == "" && ok && earlier.Name == m.Name {
		return m
	}
	if addr = cmp.Or(addr, g.addrTowardService(), g.network.DefaultAddr, soleAddr(g.network.Addrs)); addr == "" {
		return m
	}

	m.PeerURLs = peerURLsAt(addr)
	if len(g.flags.AdvertiseClientURLs) == 0 {
		m.ClientURLs = config.ClientURLsAt(g.flags, addr)
	}
	return m
}

// addrTowardService returns the address from which this host reaches the service, or "" if other hosts cannot use it.
// The other hosts reach the service too, whereas the default route may lead to a network that they do not share.
func (g registration) addrTowardService() string {
	if !g.registry.ReachedFrom.IsGlobalUnicast() {
		return ""
	}
	return g.registry.ReachedFrom.String()
}

// registeredAddr returns the address under which this host has registered, or "". Its routes may have
// changed since.
func (g registration) registeredAddr() string {
	for _, addr := range g.network.Addrs {
		urls := peerURLsAt(addr.String())
		m, ok := g.registeredAt(urls)
		if ok && addr.IsGlobalUnicast() && m.Name == cmp.Or(g.flags.Name, g.hostName(urls)) {
			return addr.String()
		}
	}
	return ""
}

func (g registration) registeredAt(peerURLs []string) (bootstrap.Peer, bool) {
	i := slices.IndexFunc(g.registry.Members, func(m bootstrap.Peer) bool { return slices.Equal(m.PeerURLs, peerURLs) })
	if i < 0 {
		return bootstrap.Peer{}, false
	}
	return g.registry.Members[i], true
}

// nameFor returns the name of a member without --name. A host that was renamed or replaced keeps the name that
// its address has in a full registry. Before that, another name is more likely that of another host with the same
// private address, and the lookup refuses it.
func (g registration) nameFor(peerURLs []string) string {
	earlier, registered := g.registeredAt(peerURLs)
	addr, _ := netip.ParseAddr(doctor.HostOf(peerURLs[0])) // a DNS name matches no address
	renamed := g.registry.Full() && slices.Contains(g.network.Addrs, addr)
	if registered && (earlier.Name == config.DefaultName || renamed) {
		return earlier.Name
	}
	return g.hostName(peerURLs)
}

// hostName returns the first label of the host name, or else a name from the address.
func (g registration) hostName(peerURLs []string) string {
	label, _, _ := strings.Cut(g.hostname, ".")
	usable := bootstrap.CheckName(label) == nil && !strings.EqualFold(label, "localhost") && net.ParseIP(g.hostname) == nil
	u, err := url.Parse(peerURLs[0])
	if usable || err != nil {
		return label
	}
	return peerlist.DefaultName(u.Hostname(), u.Port())
}

// checkNameFree refuses a second registration of a name, after which no member could use the registry.
func (g registration) checkNameFree(m bootstrap.Self) error {
	i := slices.IndexFunc(g.registry.Members, func(other bootstrap.Peer) bool { return other.Name == m.Name })
	if _, registered := g.registeredAt(m.PeerURLs); registered || i < 0 || g.registry.Full() {
		return nil
	}
	return bootstrap.Refusef("this host's name %q is already registered for %s; if that is another host, set a different --name here; "+
		"if this host's address has changed, start all members with a new discovery URL or token",
		m.Name, strings.Join(g.registry.Members[i].PeerURLs, ","))
}

func peerURLsAt(addr string) []string {
	return []string{"https://" + net.JoinHostPort(addr, peerlist.PeerPort)}
}

// soleAddr returns the only IPv4 address that other hosts can reach or, without any, the only such IPv6 address.
// It returns "" if there is a choice.
func soleAddr(addrs []netip.Addr) string {
	reachable := slices.DeleteFunc(slices.Clone(addrs), func(a netip.Addr) bool { return !a.IsGlobalUnicast() })
	if slices.ContainsFunc(reachable, netip.Addr.Is4) {
		reachable = slices.DeleteFunc(reachable, netip.Addr.Is6)
	}
	if len(reachable) != 1 {
		return ""
	}
	return reachable[0].String()
}
