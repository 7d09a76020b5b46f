package probe

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/discovery"
	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/pki"
)

// lookupTimeout bounds the search for peers.
const lookupTimeout = 1500 * time.Millisecond

// commandTimeout takes the place of lookupTimeout for --discovery-exec. Cloud CLIs are slow, and the
// requests to the peers must still fit into doctor.Limit.
const commandTimeout = 3 * time.Second

func (d *dryRun) lookupTimeout() time.Duration {
	if d.host.Config.DiscoveryExec != "" {
		return commandTimeout
	}
	return lookupTimeout
}

// readOnlySource is a source with which members normally register.
type readOnlySource interface{ OnlyLook(remote bool) }

var (
	_ readOnlySource = (*discovery.URL)(nil)
	_ readOnlySource = (*discovery.Cluster)(nil)
)

// recordingSource remembers the last response of a source.
type recordingSource struct {
	bootstrap.Source
	answer bootstrap.Answer
	err    error
}

func (s *recordingSource) Lookup(ctx context.Context, self bootstrap.Self) (bootstrap.Answer, error) {
	s.answer, s.err = s.Source.Lookup(ctx, self)
	return s.answer, s.err
}

// discoverPeers asks the source of peers once. If the response is complete, it sets the identity of the host.
func (d *dryRun) discoverPeers(ctx context.Context) (doctor.Peers, error) {
	h := d.host
	if h.Config.JoinTokenFile != "" {
		return peersFromToken(h.Config.JoinTokenFile)
	}

	joining := h.Config.InitialClusterState == config.ClusterStateExisting
	source, err := h.Source(joining)
	if err != nil {
		return doctor.Peers{}, err
	}
	if closer, ok := source.(io.Closer); ok {
		defer closer.Close() //nolint:errcheck // it was only read
	}
	registry, isRegistry := source.(readOnlySource)
	if isRegistry {
		registry.OnlyLook(false)
	}

	// Resolve would retry until discovery is complete, so cancel it as soon as it reports that it is waiting.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	missing := ""
	options := bootstrap.Options{
		Token:   h.Config.InitialClusterToken,
		Timeout: d.lookupTimeout(),
		Joining: joining,
		Waiting: func(text string) {
			missing = text
			cancel()
		},
	}
	recorder := &recordingSource{Source: h.Guard(source, func(bootstrap.Self) error { return nil })}
	self := h.Self()

	plan, err := bootstrap.Resolve(ctx, recorder, h.Registering(&self), options)
	if plan.JoinOnly != "" { // the host record may have described this host
		self = bootstrap.Self{Name: plan.Name, PeerURLs: plan.PeerURLs, ClientURLs: plan.ClientURLs}
	}
	if err := h.ListenAsRegistered(self); err != nil {
		return doctor.Peers{}, err
	}

	switch {
	case err == nil:
		return doctor.Peers{Plan: plan}, h.Identify(ctx, plan, joining || plan.JoinOnly != "", "", nil)
	case isRegistry && recorder.err == nil: // this member registers when it starts
		return partialPeers(recorder.answer, self, missing), nil
	case errors.Is(err, bootstrap.ErrRefused):
		return doctor.Peers{}, explainDuplicateName(h.Config, err)
	case isRegistry:
		return doctor.Peers{}, explainRegistryError(recorder.err)
	case recorder.err != nil:
		return doctor.Peers{}, explainSourceError(recorder.err)
	case missing != "":
		return doctor.Peers{}, errors.New(missing)
	}
	return doctor.Peers{}, err
}

// peersFromToken returns what a host with a join token knows about the cluster, without using the
// token.
func peersFromToken(path string) (doctor.Peers, error) {
	token, err := pki.LoadJoinToken(path)
	if err != nil {
		return doctor.Peers{}, err
	}
	missing := fmt.Sprintf("the peers are unknown until member %s starts and uses its join token", token.Member())
	return doctor.Peers{Missing: missing}, nil
}

// remotePeers returns the members that a source names to a host that is not a member.
func (d *dryRun) remotePeers(ctx context.Context) (doctor.Peers, error) {
	c := d.host.Config
	scheme := config.DefaultScheme(c.PeerTLS, c.ClusterSecretFile != "")
	self := bootstrap.Self{Name: "doctor", PeerURLs: []string{scheme + "://localhost:2380"}}

	answer, err := d.lookUpRemote(ctx, self)
	if err != nil {
		return doctor.Peers{}, err
	}
	return partialPeers(answer, self, fmt.Sprintf("%d members are listed", len(answer.Peers))), nil
}

// lookUpRemote asks the source of peers once, for a host that it does not list.
func (d *dryRun) lookUpRemote(ctx context.Context, self bootstrap.Self) (bootstrap.Answer, error) {
	h := d.host
	if h.Config.InitialCluster != "" {
		list, err := bootstrap.ParseRunningCluster(h.Config.InitialCluster)
		return bootstrap.Answer{Peers: list}, err
	}

	source, err := h.Source(false)
	if err != nil {
		return bootstrap.Answer{}, err
	}
	if closer, ok := source.(io.Closer); ok {
		defer closer.Close() //nolint:errcheck // it was only read
	}
	if registry, ok := source.(readOnlySource); ok {
		registry.OnlyLook(true)
	}

	ctx, cancel := context.WithTimeout(ctx, d.lookupTimeout())
	defer cancel()
	answer, err := source.Lookup(ctx, self)
	switch {
	case err == nil:
		return answer, nil
	case config.PeerSourceOf(h.Config).ListsMembers:
		return bootstrap.Answer{}, explainSourceError(err)
	}
	return bootstrap.Answer{}, explainRegistryError(err)
}

// partialPeers returns the peers in a response that may lack this host or other members. missing describes that.
func partialPeers(a bootstrap.Answer, self bootstrap.Self, missing string) doctor.Peers {
	plan := bootstrap.Plan{
		Token:      a.Token,
		Self:       bootstrap.MemberID(self.PeerURLs, a.Token),
		Name:       self.Name,
		PeerURLs:   self.PeerURLs,
		ClientURLs: self.ClientURLs,
		Secure:     config.AllSecure(self.PeerURLs),
	}
	for _, p := range a.Peers {
		id := bootstrap.MemberID(p.PeerURLs, a.Token)
		plan.Members = append(plan.Members, bootstrap.Member{ID: id, Name: p.Name, PeerURLs: p.PeerURLs})
	}
	return doctor.Peers{Plan: plan, Missing: missing}
}

// lookUpListed asks discovery for the hosts that it lists now, if this host has a member.
func (d *dryRun) lookUpListed(ctx context.Context) start.Discovery {
	if d.host.Fresh || !config.UsesConsent(d.host.Config) {
		return start.Discovery{}
	}

	ctx, cancel := context.WithTimeout(ctx, d.lookupTimeout())
	defer cancel()
	return d.host.LookUp(ctx)
}

// explainSourceError adds advice to the error of a source that did not respond. A start would continue trying.
func explainSourceError(err error) error {
	switch {
	case errors.Is(err, dnssrv.ErrUnavailable):
		return fmt.Errorf("%w; check that this name server is running and accepts queries from this host, "+
			"or specify another one with --discovery-srv-server", err)
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("%w; the doctor waits only a few seconds, so a start may still succeed", err)
	}
	return err
}

// explainRegistryError is explainSourceError for a discovery service. err must not be nil.
func explainRegistryError(err error) error {
	switch {
	case errors.Is(err, dnssrv.ErrUnavailable):
		return explainSourceError(err)
	case errors.Is(err, bootstrap.ErrRefused), errors.Is(err, host.ErrOnlyLocalhost):
		return err
	}
	return fmt.Errorf("%w; check that the discovery service is running and reachable from this host", err)
}

// explainDuplicateName adds a cause that the list of members cannot show: a name that is listed twice
// counts as one member with two URLs.
func explainDuplicateName(c config.Config, err error) error {
	list, parseErr := bootstrap.ParseInitialCluster(c.InitialCluster)
	if parseErr != nil {
		return err
	}

	advertised := c.AdvertisePeerURLs.Strings()
	for _, p := range list {
		if p.Name == c.Name && len(p.PeerURLs) > len(advertised) {
			return fmt.Errorf("--initial-cluster has %d URLs for the name %s (%s): if they belong to two members, use a different name for each; "+
				"otherwise, list them all in --initial-advertise-peer-urls",
				len(p.PeerURLs), p.Name, strings.Join(p.PeerURLs, ","))
		}
	}
	return err
}
