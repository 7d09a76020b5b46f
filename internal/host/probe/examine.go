package probe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/base/outage"
	"github.com/conclave-kv/conclave/internal/host"
	"github.com/conclave-kv/conclave/internal/host/access"
	"github.com/conclave-kv/conclave/internal/host/config"
	"github.com/conclave-kv/conclave/internal/host/datadir"
	"github.com/conclave-kv/conclave/internal/host/start"
	"github.com/conclave-kv/conclave/pki"
)

// lookupTimeout bounds the search for peers.
const lookupTimeout = 1500 * time.Millisecond

// Result checks this host as a start with the same configuration would. It changes
// nothing: it keeps no lock, takes no port, writes no file and registers nowhere.
type Result struct {
	cfg  config.Config
	host *host.Host // nil if the settings are invalid, except before a takeover
	err  error      // what is wrong with the settings

	// remote: this host is not a member of the cluster.
	remote bool

	peers  func() (doctor.Peers, error)
	listed func() start.Discovery
	survey func() survey
	// removed is the identity in the data directory, if its member was removed. peers sets it.
	removed datadir.Identity
	// urlsErr is why a start could not get the member's URLs from discovery. peers sets it.
	urlsErr error
	ctx     context.Context

	etcd *etcdMember // nil unless a start would take over an etcd
}

var _ doctor.Host = (*Result)(nil)

// Run returns a Result, whose requests are canceled with ctx. Set remote if this host is not a member
// of the cluster, and the settings only lead to the members.
func Run(ctx context.Context, cfg config.Config, remote bool) *Result {
	e := &Result{ctx: ctx, remote: remote}
	if remote && config.PeerSourceOf(cfg).ListsAddresses { // only a founder needs --cluster-size
		cfg.InitialClusterState = config.ClusterStateExisting
	}
	e.cfg = cfg
	e.host, e.err = outage.Within(ctx, doctor.Limit, "a file that the settings name", func() (*host.Host, error) {
		return host.New(cfg, zerolog.Nop())
	})
	if !remote && TakesOver(cfg) {
		e.expectEtcd()
	}

	e.peers = onceValues(e.findPeers)
	e.listed = onceValue(e.lookUpListed)
	e.survey = onceValue(e.surveyPeers)
	return e
}

// Settings implements doctor.Host.
func (e *Result) Settings() error { return e.err }

// Peers implements doctor.Host. The data directory lists the members of its first start, so the
// list of the running cluster replaces them.
func (e *Result) Peers(context.Context) (doctor.Peers, error) {
	known, err := e.peers()
	if err != nil || !known.Formed {
		return known, err
	}
	if running := e.survey().running; running != nil && running.ClusterID == known.ClusterID {
		known.Members = e.withNames(running.Members)
	}
	return known, nil
}

// withNames gives members that have not published a name their initial one, or their ID.
func (e *Result) withNames(members []bootstrap.Member) []bootstrap.Member {
	members = slices.Clone(members)
	for i, m := range members {
		members[i].Name = cmp.Or(m.Name, e.host.ID.InitialName(m.ID), strconv.FormatUint(m.ID, 16))
	}
	return members
}

// findPeers is the first step of a start, without lasting effects.
func (e *Result) findPeers() (doctor.Peers, error) {
	h := e.host
	if e.remote {
		return e.remotePeers()
	}
	if e.TakesOver() {
		return e.etcdPeers()
	}

	id, found, err := h.Dir.Load()
	if found && id.Removed == "" { // Directory reports a removal, and err
		h.SetIdentity(id)
		h.Fresh = false
		if e.dynamicPort() { // the last start has recorded the port that it got
			h.UserConfig.AdvertisePeerURLs = nil
		}

		e.urlsErr = e.completeURLs()
		peerURLs := h.ID.PeerURLs // a running member has these, even if the settings have new ones
		err := h.Resume()

		plan := h.ID.Plan()
		plan.Secure = config.AllSecure(plan.PeerURLs)
		plan.Members = slices.Clone(id.Members)
		if i := slices.IndexFunc(plan.Members, func(m bootstrap.Member) bool { return m.ID == id.MemberID }); i >= 0 {
			plan.Members[i].PeerURLs = peerURLs // it may have moved since
		}
		for i, m := range plan.Members {
			plan.Members[i].PeerURLs = h.CurrentURLs(m.PeerURLs)
		}
		return doctor.Peers{Plan: plan, Formed: id.Started}, err
	}

	e.removed = id
	known, lookupErr := e.lookUp()
	if err != nil || lookupErr != nil {
		return known, lookupErr
	}

	former, err := h.Membership(known.Name)
	known.Emptied = former != nil && h.Config.InitialClusterState != config.ClusterStateExisting
	known.Joins = h.Config.InitialClusterState == config.ClusterStateExisting
	if err == nil && e.isCandidate() {
		known.Joins = known.Joins || id.Removed != ""
		return e.asCandidate(known)
	}
	return known, err
}

// completeURLs asks discovery for the member's URLs if a start would, but only once.
func (e *Result) completeURLs() error {
	ctx, cancel := context.WithTimeout(e.ctx, e.lookupTimeout())
	defer cancel()

	missing := ""
	err := e.host.CompleteURLs(ctx, func(text string) {
		missing = text
		cancel()
	})

	if err != nil && missing != "" {
		return errors.New("a start would wait for discovery: " + missing)
	}
	return explainUnreachable(err, false)
}

// dynamicPort reports whether the member advertises a new peer port at each start.
func (e *Result) dynamicPort() bool {
	return slices.ContainsFunc(e.host.Config.AdvertisePeerURLs, func(u url.URL) bool { return u.Port() == "0" && !config.IsSocket(u) })
}

// readOnlySource is a source with which members normally register.
type readOnlySource interface{ OnlyLook(remote bool) }

// recordingSource remembers the last response of a source.
type recordingSource struct {
	bootstrap.Source
	answer bootstrap.Answer
	err    error
}

func (n *recordingSource) Lookup(ctx context.Context, self bootstrap.Self) (bootstrap.Answer, error) {
	n.answer, n.err = n.Source.Lookup(ctx, self)
	return n.answer, n.err
}

// lookUp asks the source of peers once.
func (e *Result) lookUp() (doctor.Peers, error) {
	h := e.host
	if h.Config.JoinTokenFile != "" {
		return e.peersFromToken()
	}

	joining := h.Config.InitialClusterState == config.ClusterStateExisting
	source, err := h.Source(joining)
	if err != nil {
		return doctor.Peers{}, err
	}
	if closer, ok := source.(io.Closer); ok {
		defer closer.Close() //nolint:errcheck // it was only read
	}
	registry, registers := source.(readOnlySource)
	if registers {
		registry.OnlyLook(false)
	}

	// Resolve would retry until discovery is complete, so cancel it as soon as it reports that it is waiting.
	ctx, cancel := context.WithCancel(e.ctx)
	defer cancel()
	missing := ""
	options := bootstrap.Options{Token: h.Config.InitialClusterToken, Timeout: e.lookupTimeout(), Joining: joining, Waiting: func(text string) { missing = text; cancel() }}
	recorder := &recordingSource{Source: source}
	self := h.Self()

	plan, err := bootstrap.Resolve(ctx, recorder, self, options)
	switch {
	case err == nil:
		return doctor.Peers{Plan: plan}, h.Identify(plan, joining, "", nil)
	case registers && recorder.err == nil:
		return e.registeredPeers(recorder.answer, self, missing), nil
	case errors.Is(err, bootstrap.ErrRefused):
		return doctor.Peers{}, e.explainDuplicateName(err)
	case recorder.err != nil:
		return doctor.Peers{}, explainUnreachable(recorder.err, registers)
	case missing != "":
		return doctor.Peers{}, errors.New(missing)
	}
	return doctor.Peers{}, err
}

// explainUnreachable adds advice to the error of a source that did not respond. A start would continue
// trying.
func explainUnreachable(err error, isRegistry bool) error {
	switch {
	case errors.Is(err, dnssrv.ErrUnavailable):
		return fmt.Errorf("%w; check that this name server is running and accepts queries from this host, or specify another one with --discovery-srv-server", err)
	case !isRegistry && errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("%w; the doctor waits only a few seconds, so a start may still succeed", err)
	case isRegistry && !errors.Is(err, bootstrap.ErrRefused):
		return fmt.Errorf("%w; check that the discovery service is running and reachable from this host", err)
	}
	return err
}

// registeredPeers returns the peers in a registry that lacks some members. This member is one of
// them: it registers when it starts.
func (e *Result) registeredPeers(a bootstrap.Answer, self bootstrap.Self, missing string) doctor.Peers {
	plan := bootstrap.Plan{Token: a.Token, Name: self.Name, PeerURLs: self.PeerURLs, ClientURLs: self.ClientURLs, Secure: config.AllSecure(self.PeerURLs)}
	plan.Self = bootstrap.MemberID(self.PeerURLs, a.Token)
	for _, p := range a.Peers {
		plan.Members = append(plan.Members, bootstrap.Member{ID: bootstrap.MemberID(p.PeerURLs, a.Token), Name: p.Name, PeerURLs: p.PeerURLs})
	}
	return doctor.Peers{Plan: plan, Missing: missing}
}

// remotePeers returns the members that a source names to a host that is not a member.
func (e *Result) remotePeers() (doctor.Peers, error) {
	h := e.host
	self := bootstrap.Self{Name: "doctor", PeerURLs: []string{config.DefaultScheme(h.Config.PeerTLS, h.Config.ClusterSecretFile != "") + "://localhost:2380"}}
	var answer bootstrap.Answer
	if h.Config.InitialCluster != "" {
		list, err := bootstrap.ParseRunningCluster(h.Config.InitialCluster)
		if err != nil {
			return doctor.Peers{}, err
		}
		answer.Peers = list
	} else {
		source, err := h.Source(false)
		if err != nil {
			return doctor.Peers{}, err
		}
		if closer, ok := source.(io.Closer); ok {
			defer closer.Close() //nolint:errcheck // it was only read
		}
		if registry, ok := source.(readOnlySource); ok {
			registry.OnlyLook(true)
		}

		ctx, cancel := context.WithTimeout(e.ctx, e.lookupTimeout())
		defer cancel()
		if answer, err = source.Lookup(ctx, self); err != nil {
			return doctor.Peers{}, explainUnreachable(err, !config.PeerSourceOf(h.Config).ListsMembers)
		}
	}

	return e.registeredPeers(answer, self, fmt.Sprintf("%d members are listed", len(answer.Peers))), nil
}

// explainDuplicateName adds a cause that the list of members cannot show: a name that is listed twice
// counts as one member with two URLs.
func (e *Result) explainDuplicateName(err error) error {
	list, parseErr := bootstrap.ParseInitialCluster(e.host.Config.InitialCluster)
	if parseErr != nil {
		return err
	}
	advertised := e.host.Config.AdvertisePeerURLs.Strings()
	for _, p := range list {
		if p.Name == e.host.Config.Name && len(p.PeerURLs) > len(advertised) {
			return fmt.Errorf("--initial-cluster has %d URLs for the name %s (%s): if they belong to two members, use a different name for each; otherwise, list them all in --initial-advertise-peer-urls",
				len(p.PeerURLs), p.Name, strings.Join(p.PeerURLs, ","))
		}
	}
	return err
}

// Directory implements doctor.Host.
func (e *Result) Directory(ctx context.Context) error {
	h := e.host
	if err := datadir.CheckOwners(h.Dir.Path, h.Dir.WAL, os.Geteuid()); err != nil || e.TakesOver() {
		return err
	}
	stored, err := host.New(e.cfg, zerolog.Nop()) // other checks change h
	if err == nil && !stored.Dir.NeedsTakeOver() {
		err = stored.Load()
	}
	if err != nil {
		return err
	}

	id := stored.ID
	hadLog := id.Started && id.Removed == ""
	switch step := start.Local(stored.Inspect()); {
	case step.Action == start.Refuse:
		return step.Problem
	case id.Diverged && id.Removed == "": // a start learns it from the log
		return fmt.Errorf("--data-dir %q: the log of member %s has diverged from the cluster's, so it cannot start. Keep the directory: it may hold the only copy of acknowledged writes. "+
			"For the next steps, run \"conclave debug raft --data-dir %[1]s\"", h.Dir.Path, id.Name)
	case hadLog && stored.Config.WalDir != "" && stored.Dir.LogDirEmpty():
		return fmt.Errorf("--wal-dir %q lacks the log of member %s; check the path, and that its disk is mounted", stored.Dir.WAL, id.Name)
	}

	user, _ := access.MemberUser(stored.Config) // or else root
	return mostSevere(user.Check(stored.Config), checkLogs(stored.Config, user), checkBackupsResume(ctx, stored, user))
}

// Schemes implements doctor.Host.
func (e *Result) Schemes(ctx context.Context) error {
	known, err := e.Peers(ctx)
	if err != nil || len(known.Members) == 0 {
		return nil // Peers reports it
	}
	return e.host.CheckSchemes(known.Plan)
}

// peersFromToken returns what a host with a join token knows about the cluster, without using the
// token.
func (e *Result) peersFromToken() (doctor.Peers, error) {
	token, err := pki.LoadJoinToken(e.host.Config.JoinTokenFile)
	if err != nil {
		return doctor.Peers{}, err
	}
	return doctor.Peers{Missing: fmt.Sprintf("the peers are unknown until member %s starts and uses its join token", token.Member())}, nil
}
