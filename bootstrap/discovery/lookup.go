package discovery

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-kv/conclave/bootstrap"
)

// registryClient is the registry in which the members of one cluster register, over the v2 or the v3 protocol. Permanent
// errors are bootstrap.ErrRefused.
type registryClient interface {
	// size returns the text under the token's size key. Error: errNoSize.
	size(ctx context.Context) (string, error)
	// members returns the registered members, in order of registration.
	members(ctx context.Context) ([]registration, error)
	// register adds a member. It returns errRegistered if the ID exists.
	register(ctx context.Context, r registration) error
	// localAddr returns this host's end of the connection of the last request, or nil.
	localAddr() net.Addr
}

// lookupMode configures a read-only lookup.
type lookupMode struct {
	readOnly  bool // do not register this member
	nonMember bool // this host will not be a member, so a full cluster is not an error
}

type registration struct{ id, value string }

var (
	errNoSize     = errors.New("discovery: size key not found")
	errRegistered = errors.New("the ID is already registered")
)

// hiddenToken replaces a token in texts. With the token, anybody could register in the new cluster.
const hiddenToken = "***"

// finder looks a cluster up on a board.
type finder struct {
	client registryClient
	// flag and value name the setting in texts: --discovery http://host/***. They reach the log, so value has no token.
	flag, value string
	// tokens are the spellings of the cluster's token, from which IDs are computed. The cluster
	// uses the one of its first registration; this member would begin with tokens[0].
	tokens []string
	mode   lookupMode
	local  bool // the registry is on loopback
}

func memberID(peerURLs []string, token string) string {
	return strconv.FormatUint(bootstrap.MemberID(peerURLs, token), 16)
}

// tokenOf returns the spelling with which a member has registered, if there is one that results
// in its ID.
func (f finder) tokenOf(r registration, peerURLs []string) (token string, ok bool) {
	for _, token := range f.tokens {
		if memberID(peerURLs, token) == r.id {
			return token, true
		}
	}
	return "", false
}

// token returns the cluster's token. All members see the same first registration, so they agree
// on it even if they registered at the same time with different spellings.
func (f finder) token(list []registration) string {
	if len(list) > 0 {
		if peers, err := bootstrap.ParseInitialCluster(list[0].value); err == nil {
			if token, ok := f.tokenOf(list[0], peers[0].PeerURLs); ok {
				return token
			}
		}
	}
	return f.tokens[0]
}

// indexOfSelf returns the index of this member's registration, or -1.
func (f finder) indexOfSelf(list []registration, self bootstrap.Self) int {
	return slices.IndexFunc(list, func(r registration) bool {
		_, ok := f.tokenOf(r, self.PeerURLs)
		return ok
	})
}

func (f finder) refuse(format string, args ...any) error {
	return bootstrap.Refusef("%s %s: %w", f.flag, f.value, fmt.Errorf(format, args...))
}

// lookup registers this member, unless it is registered or the cluster is full, and returns the earliest
// registrations up to the cluster size. All members see the same order, so they select the same ones.
func (f finder) lookup(ctx context.Context, self bootstrap.Self) (bootstrap.Answer, error) {
	if len(self.PeerURLs) == 0 {
		return bootstrap.Answer{}, f.refuse("this member has no peer URL to register; set --initial-advertise-peer-urls")
	}
	size, err := f.size(ctx)
	if err != nil {
		return bootstrap.Answer{}, err
	}

	list, err := f.members(ctx, size)
	if err != nil {
		return bootstrap.Answer{}, err
	}
	if self, err = f.choose(list, size, self); err != nil {
		return bootstrap.Answer{}, err
	}

	var parts []string
	for _, u := range self.PeerURLs {
		parts = append(parts, self.Name+"="+u)
	}
	value := strings.Join(parts, ",")

	if f.indexOfSelf(list, self) < 0 && len(list) < size && !f.mode.readOnly {
		own := registration{id: memberID(self.PeerURLs, f.token(list)), value: value}
		// An earlier attempt may have succeeded already, so errRegistered is not a failure.
		if err := f.client.register(ctx, own); err != nil && !errors.Is(err, errRegistered) {
			return bootstrap.Answer{}, f.wrap("register", err)
		}
		if list, err = f.members(ctx, size); err != nil {
			return bootstrap.Answer{}, err
		}
	}

	if err := f.checkRoom(list, size, self); err != nil {
		return bootstrap.Answer{}, err
	}
	return f.answer(list, size, value, self)
}

// choose returns the member that the lookup is for: the result of self.Choose, or else self.
func (f finder) choose(list []registration, size int, self bootstrap.Self) (bootstrap.Self, error) {
	if self.Choose == nil {
		return self, nil
	}

	state := bootstrap.Registry{Local: f.local, Size: size, Members: make([]bootstrap.Peer, 0, len(list))}
	if addr, ok := f.client.localAddr().(*net.TCPAddr); ok {
		state.ReachedFrom = addr.AddrPort().Addr().Unmap()
	}
	for _, r := range list {
		p, err := f.parse(r)
		if err != nil {
			return self, err
		}
		state.Members = append(state.Members, p)
	}

	chosen, err := self.Choose(state)
	if err != nil {
		return self, fmt.Errorf("%s %s: %w", f.flag, f.value, err)
	}
	return chosen, nil
}

func (f finder) parse(r registration) (bootstrap.Peer, error) {
	peers, err := bootstrap.ParseInitialCluster(r.value)
	if err != nil || len(peers) != 1 {
		return bootstrap.Peer{}, f.refuse("discovery: the registration %.200q is not of the form name=URL; create a new token", r.value)
	}
	return peers[0], nil
}

func (f finder) wrap(operation string, err error) error {
	if errors.Is(err, bootstrap.ErrRefused) {
		return f.refuse("%w", err)
	}
	return fmt.Errorf("%s %s: %s: %w", f.flag, f.value, operation, err)
}

func (f finder) size(ctx context.Context) (int, error) {
	text, err := f.client.size(ctx)
	if errors.Is(err, errNoSize) {
		return 0, f.refuse("%w: the token does not exist or has expired; for a new cluster, create a new token; to join a running cluster, list its members in --initial-cluster and set --initial-cluster-state existing", err)
	}
	if err != nil {
		return 0, f.wrap("read the cluster's size", err)
	}
	size, err := strconv.Atoi(text)
	if err != nil || size < 1 || size > bootstrap.MaxPeers {
		return 0, f.refuse("discovery: size key is bad: %.40q is not a number from 1 to %d; create a new token", text, bootstrap.MaxPeers)
	}
	return size, nil
}

// members returns the earliest registrations, at most size.
func (f finder) members(ctx context.Context, size int) ([]registration, error) {
	list, err := f.client.members(ctx)
	if err != nil {
		return nil, f.wrap("read the members", err)
	}
	return list[:min(len(list), size)], nil
}

// checkRoom fails if the cluster is full without this member.
func (f finder) checkRoom(list []registration, size int, self bootstrap.Self) error {
	if len(list) == size && f.indexOfSelf(list, self) < 0 && !f.mode.nonMember {
		return f.refuse("discovery: cluster is full: its %d members are %s; to join them, run \"conclave member add\" on the cluster and start with --initial-cluster and --initial-cluster-state existing; for another cluster, create a new token",
			size, values(list))
	}
	return nil
}

func values(list []registration) string {
	texts := make([]string, 0, len(list))
	for _, r := range list {
		texts = append(texts, fmt.Sprintf("%.200q", r.value))
	}
	return strings.Join(texts, " ")
}

// newTokenHint is the advice for registrations that cannot become a cluster. Correcting a member's
// flags is not enough, because its old registration stays.
const newTokenHint = "registrations cannot be changed, so create a new token and start all members with it, " +
	"each with its own --name and --initial-advertise-peer-urls"

// conflict returns why a peer cannot be in one cluster with the others, or nil.
func (f finder) conflict(others []bootstrap.Peer, p bootstrap.Peer) error {
	for _, other := range others {
		if other.Name == p.Name {
			return f.refuse("two initial members are named %q (%s and %s); %s", p.Name, other.PeerURLs[0], p.PeerURLs[0], newTokenHint)
		}
		for _, u := range p.PeerURLs {
			if slices.ContainsFunc(other.PeerURLs, func(o string) bool { return bootstrap.SpelledAlike([]string{o}, []string{u}) }) {
				return f.refuse("duplicate url %s among the initial members (%q and %q); %s", u, other.Name, p.Name, newTokenHint)
			}
		}
	}
	return nil
}

// answer reads the registrations as an initial cluster. value is what this member registers.
func (f finder) answer(list []registration, size int, value string, self bootstrap.Self) (bootstrap.Answer, error) {
	a := bootstrap.Answer{Self: f.indexOfSelf(list, self), ClientURLs: slices.Clone(self.ClientURLs), Token: f.token(list)}
	if a.Self >= 0 && list[a.Self].value != value {
		return a, f.refuse("discovery: found duplicate id: %s is registered as %.200q, this member is %.200q; "+
			"if that is another host, set a different --initial-advertise-peer-urls here; if it is this host, start it as it was registered; "+
			"to rename a member before its cluster exists, start all members with a new token",
			list[a.Self].id, list[a.Self].value, value)
	}

	for _, r := range list {
		p, err := f.parse(r)
		if err != nil {
			return a, err
		}
		if _, ok := f.tokenOf(r, p.PeerURLs); !ok {
			return a, f.refuse("discovery: %.200q is registered as member %.40q, but its id is %s: it was started with another value of %s, or registered by hand; "+
				"create a new token, and start all members with exactly the same value", r.value, r.id, memberID(p.PeerURLs, a.Token), f.flag)
		}
		if err := f.conflict(a.Peers, p); err != nil {
			return a, err
		}
		a.Peers = append(a.Peers, p)
	}

	if missing := size - len(list); missing > 0 {
		a.Missing = append(a.Missing, fmt.Sprintf("%d of %d members have registered; start the other %d with the same %s",
			len(list), size, missing, f.flag))
	}
	return a, nil
}
