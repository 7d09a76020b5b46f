package host

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/bootstrap/peerlist"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// noPeerTimeout is how long a host that only joins continues while no process listens at any peer's
// address, unless --discovery-timeout is set. etcd stops at once.
const noPeerTimeout = 10 * time.Second

// Inspect returns all the evidence that is on this host after Load: Evidence, the host record, and whose database
// and log these are. It changes nothing. A start, the doctor and a recovery all pass its result to start.Local.
func (h *Host) Inspect() start.Evidence {
	id := h.ID
	if !h.Fresh && id.Removed == "" { // as Resume will
		id.Name, id.PeerURLs = h.resumesAs()
	}
	e := h.evidenceAs(id)
	e.Record, _ = h.Membership(e.Settings.Name) // a member replaces a damaged host record, and package join reports it
	e.Dir.Database = h.Dir.Database(h.Recorded())
	e.Dir.Log = h.Dir.Log(h.Recorded())
	return e
}

// CheckDatabase repeats the rule for the database once that is open, because Inspect may have been unable to read it.
func (h *Host) CheckDatabase(view *fsm.View) error {
	e := h.Evidence()
	e.Dir.Database = h.Dir.DatabaseWith(h.Recorded(), view.Incarnation, view.Members)
	return start.CheckDatabase(e)
}

// Evidence returns the evidence from the settings and the identity. It contacts no other host.
func (h *Host) Evidence() start.Evidence { return h.evidenceAs(h.ID) }

func (h *Host) evidenceAs(id datadir.Identity) start.Evidence {
	c := &h.Config
	recorded := h.Recorded()
	id.PeerURLs = h.CurrentURLs(id.PeerURLs)
	e := start.Evidence{
		Settings: start.Settings{
			Name: cmp.Or(id.Name, c.Name), NameSet: h.UserConfig.Name != "", PeerURLs: id.PeerURLs,
			Existing: c.InitialClusterState == config.ClusterStateExisting, Auto: c.InitialClusterState == config.ClusterStateAuto,
			NeedsConsent: config.UsesConsent(*c), Autopilot: c.Autopilot, CanRejoin: c.Autopilot && (c.ClusterSecretFile != "" || c.PeerTLS.Given()),
			JoinToken: c.JoinTokenFile != "", Restore: c.RestoreFrom != "", RestoreMajority: c.RestoreMajority,
			AnySecretAge:    config.AllowsAnySecretAge(*c),
			OwnCertificates: !h.secretProtectsPeers() && c.PeerTLS.Given(),
			Timeout:         c.DiscoveryTimeout, NoPeerTimeout: c.DiscoveryTimeout, ElectionTimeout: c.ElectionTimeout,
			MemberFlags: config.MemberFlags(h.UserConfig),
		},
		Dir: start.Directory{
			Path: h.Dir.Path, Content: h.content(recorded), FormationPath: h.Dir.FormationPath(), SupersededFile: h.Dir.Superseded(),
			AbsolutePath: absolute(h.Dir.Path), History: h.Dir.History(recorded), Name: recorded.Name, EtcdFiles: h.Dir.EtcdFiles(),
			Cluster: recorded.Cluster(), Member: id.MemberID, InitialCluster: id.Plan().String(),
			Starts: id.Starts, Copies: recorded.Copies, RejectedAs: recorded.RejectedAs, Discovery: id.Discovery.Flag, RemovedAt: recorded.Removed,
		},
	}

	h.addIncompleteSettings(&e.Settings)
	if c.WalDir != "" {
		e.Dir.AbsoluteWAL = absolute(c.WalDir)
	}
	if h.Request != nil {
		e.Settings.Request = &start.Request{Replaces: h.Request.Replaces, Voters: h.Request.Voters, Withdrawn: h.Request.Withdrawn}
	}
	if c.DiscoveryTimeout == config.DefaultDiscoveryTimeout {
		e.Settings.NoPeerTimeout = noPeerTimeout
	}
	if recorded.Started && !slices.Equal(recorded.PeerURLs, id.PeerURLs) {
		e.Dir.MovedFrom = recorded.PeerURLs
	}
	if id.Recovered != nil {
		e.Dir.FormerPeers = id.Recovered.Peers
	}

	listed, _ := bootstrap.ParseRunningCluster(h.UserConfig.InitialCluster) // a start reports an invalid list
	for _, p := range listed {
		if p.Name != e.Settings.Name {
			e.Settings.InitialPeers = append(e.Settings.InitialPeers, p.PeerURLs...)
		}
	}

	// Detect a source of peers that was configured only after the member had formed a cluster alone.
	onlySelf := h.UserConfig.InitialCluster != "" && !strings.Contains(h.UserConfig.InitialCluster, ",")
	formedAlone := id.Unconfigured && len(recorded.FormerMembers) == 0
	cannotGrow := c.ClusterSize > 1 && config.OnlyLocal(id.PeerURLs)
	if formedAlone && !onlySelf && (!e.Settings.NeedsConsent || cannotGrow) {
		e.Dir.LateDiscoveryFlag = config.PeerSourceOf(h.UserConfig).Flag
	}
	e.Dir.Peers = slices.DeleteFunc(slices.Concat(id.Members, recorded.RejectedBy), func(m bootstrap.Member) bool { return m.ID == id.MemberID })
	return e
}

// addIncompleteSettings adds the facts that reveal an incomplete setup.
func (h *Host) addIncompleteSettings(s *start.Settings) {
	empty := config.EmptySettingsOf(h.UserConfig)
	s.EmptyDiscovery = empty.Flags
	s.EmptyPlaceholders = empty.Placeholders
	s.EmptyDataDir = empty.DataDir
	s.EmptyBackupTo = empty.BackupTo
	s.ExpectsPeers = h.Config.ClusterSecretFile != "" || !config.OnlyLocal(h.Config.AdvertisePeerURLs.Strings())

	s.DefaultSecret = config.DefaultClusterSecretFile
	if source := config.PeerSourceOf(h.UserConfig); source.ListsAddresses && !config.ChoosesTransport(h.UserConfig) {
		s.UnprotectedDiscovery = source.Flag
	}
}

func (h *Host) content(id datadir.Identity) start.Content {
	switch {
	case h.Fresh && !id.Started && h.Dir.NeedsTakeOver():
		return start.Etcd
	case h.Fresh && !id.Started:
		return start.Empty
	case id.Removed != "":
		return start.Removed
	case id.Started && h.Dir.CheckState() != nil && h.Dir.LogDirEmpty(): // otherwise a repair can rebuild the state
		return start.Lost
	case id.Started:
		return start.Member
	case id.Added():
		return start.Joining
	case h.Restored():
		return start.Restored
	case h.Dir.CheckState() == nil:
		return start.Member
	}
	return start.Founding
}

// DiscoveryFromLookup converts the result of a lookup into evidence.
func DiscoveryFromLookup(c config.Config, answer bootstrap.Answer, err error) start.Discovery {
	d := start.Discovery{Flag: strings.TrimSpace("--" + config.PeerSourceOf(c).Flag + " " + config.SharedDomain(c))}
	if err != nil {
		d.Failure = err.Error()
		d.DNSFails = errors.Is(err, dnssrv.ErrUnavailable)
	}
	for _, p := range answer.Peers {
		d.URLs = append(d.URLs, p.PeerURLs...)
	}
	return d
}

// DiscoveryFromPlan is DiscoveryFromLookup for a fixed list of members.
func DiscoveryFromPlan(c config.Config, plan bootstrap.Plan) start.Discovery {
	d := DiscoveryFromLookup(c, bootstrap.Answer{}, nil)
	for _, m := range plan.Members {
		d.URLs = append(d.URLs, m.PeerURLs...)
	}
	d.Plan = plan
	return d
}

// UseRecordedDiscovery makes a command that has no discovery flag use the member's. The command of
// --discovery-exec is never recorded, so it is never run this way.
func (h *Host) UseRecordedDiscovery() (err error) {
	h.UserConfig = h.ID.Discovery.Apply(h.UserConfig)
	h.Resolver, err = dnssrv.NewResolver(dnssrv.ResolverOptions{Server: h.UserConfig.DiscoverySRVServer})
	return err
}

// LookUp queries discovery once, for a host that has a member. It returns the zero value if the source cannot
// list the current members.
func (h *Host) LookUp(ctx context.Context) start.Discovery {
	c := h.UserConfig
	if config.DiscoveryOf(c).Flag == "" {
		return start.Discovery{}
	}

	if c.InitialCluster != "" { // it may not list this member
		peers, err := bootstrap.ParseRunningCluster(c.InitialCluster)
		return DiscoveryFromLookup(c, bootstrap.Answer{Peers: peers}, err)
	}

	if c.ClusterSecretFile == "" && config.AllSecure(h.ID.PeerURLs) { // the source derives the scheme from the flags
		c.PeerTLS.AutoTLS = true
	}
	source, err := config.PeerSourceOf(c).Open(c, h.Resolver, true)
	if err != nil {
		return DiscoveryFromLookup(c, bootstrap.Answer{}, err)
	}

	ctx, cancel := context.WithTimeout(ctx, peerlist.LookupTimeout)
	defer cancel()
	answer, err := source.Lookup(ctx, bootstrap.Self{Name: h.ID.Name, PeerURLs: h.ID.PeerURLs})
	return DiscoveryFromLookup(c, answer, err)
}

// SurveyOptions are the options of Survey. The zero value sends empty requests, and waits for all answers.
type SurveyOptions struct {
	// Request returns the request for a URL.
	Request func(peerURL string) Request
	// StopWhen cancels the remaining requests if it returns true for a peer.
	StopWhen func(start.Peer) bool
}

// Survey asks all of e.Targets at the same time, and replaces e.Peers.
func (h *Host) Survey(ctx context.Context, client *Client, e *start.Evidence, o SurveyOptions) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	urls := e.Targets()
	peers := make([]start.Peer, len(urls))
	var requests sync.WaitGroup
	for i, u := range urls {
		requests.Go(func() {
			var req Request
			if o.Request != nil {
				req = o.Request(u)
			}
			peers[i] = client.Query(ctx, u, req)
			if e.NeedsBootstrap() || e.Discovery.Differs {
				h.findOwnMember(ctx, e, &peers[i])
			}
			if o.StopWhen != nil && o.StopWhen(peers[i]) {
				cancel()
			}
		})
	}

	requests.Wait()
	e.Peers = peers
}

// QueryOwnName adds to e.Peers another process that answers as this member at its host name. A clone keeps that name,
// which still leads to the original.
func (h *Host) QueryOwnName(ctx context.Context, client *Client, e *start.Evidence) {
	for _, u := range e.Settings.PeerURLs {
		if net.ParseIP(doctor.HostOf(u)) != nil { // a clone cannot keep an address
			continue
		}
		found := *e
		found.Peers = []start.Peer{client.Query(ctx, u, AsMember(*e).Request(u))}
		if twin, ok := found.DuplicateProcess(); ok {
			e.Peers = append(e.Peers, twin)
		}
	}
}

// AsMember returns the options for a Survey by the member in the data directory.
func AsMember(e start.Evidence) SurveyOptions {
	req := Request{Member: e.Dir.Member, Incarnation: e.Dir.Cluster.Incarnation, Committed: e.Rollback.Committed}
	return SurveyOptions{Request: func(string) Request { return req }}
}

// findOwnMember looks for this host in the peer's list of members. A fixed list may spell it differently.
func (h *Host) findOwnMember(ctx context.Context, e *start.Evidence, p *start.Peer) {
	ownURLs := e.Settings.PeerURLs
	if len(p.Members) == 0 || len(ownURLs) == 0 {
		return
	}

	i := slices.IndexFunc(p.Members, func(m bootstrap.Member) bool { return bootstrap.SpelledAlike(m.PeerURLs, ownURLs) })
	if i < 0 && !e.Settings.NeedsConsent {
		id, _ := RunningOf(*p).Find(ctx, h.Resolver.LookupHost, ownURLs) // a name that does not resolve matches nothing
		i = slices.IndexFunc(p.Members, func(m bootstrap.Member) bool { return m.ID == id })
	}
	if i < 0 && e.Settings.NeedsConsent && e.NeedsBootstrap() {
		i = slices.IndexFunc(p.Members, h.addedAtPeerFlag)
	}
	if i < 0 {
		return
	}

	if p.ListedAs = p.Members[i]; p.ListedAs.Name == "" && !e.Settings.NeedsConsent && e.NeedsBootstrap() {
		if _, err := h.Locate(ctx, e.Discovery.Plan, RunningOf(*p)); err != nil {
			p.Mismatch = err.Error()
		}
	}
}

// RunningOf returns the cluster that a peer lists.
func RunningOf(p start.Peer) bootstrap.Running {
	return bootstrap.Running{ClusterID: p.ClusterID, Members: p.Members, Recovered: p.Recovered}
}
