package candidate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/internal/addresses"
	"github.com/conclave-kv/conclave/internal/config"
	"github.com/conclave-kv/conclave/internal/datadir"
	"github.com/conclave-kv/conclave/internal/formation"
	"github.com/conclave-kv/conclave/internal/host"
	"github.com/conclave-kv/conclave/internal/wait"
)

const (
	// formingPoll and joiningPoll are the pauses between two rounds of requests.
	formingPoll = 200 * time.Millisecond
	joiningPoll = 500 * time.Millisecond
	// silenceGrace is how long founding waits for listed addresses that accept no connection.
	silenceGrace = 10 * time.Second
)

// Options configure Run.
type Options struct {
	Host *host.Host
	// Former is the removed member in the data directory, or the zero value. Its host only rejoins
	// the same cluster.
	Former datadir.Identity
	// Refused is the ID under which the cluster has refused this host's last start, or 0.
	Refused uint64
	// Listen opens the peer port.
	Listen func(context.Context, config.URLs) ([]net.Listener, error)
	// Join asks the other members of a plan for this host's place in their cluster.
	Join func(context.Context, *http.Client, bootstrap.Plan) (joined bootstrap.Plan, witnesses []uint64, err error)
	// Waiting is told what the host is waiting for.
	Waiting func(string)
}

// Outcome says as which member the host starts.
type Outcome struct {
	Plan bootstrap.Plan
	// Witnesses are the members that record the start of a host that joins. It is nil for a founder.
	Witnesses []uint64
}

type candidate struct {
	Options
	watcher  *addresses.Watcher
	self     bootstrap.Self
	record   formation.Record
	proposal formation.Plan
	members  []string             // the peer URLs of the cluster, which discovery may lack
	silent   map[string]time.Time // since when each address has accepted no connection
	reason   string               // as last logged

	status      atomic.Pointer[formation.Status]
	credentials atomic.Pointer[credentials]
}

// Run returns when this host can start as a member. Without --autopilot, it gives up after
// --discovery-timeout.
func Run(ctx context.Context, o Options) (out Outcome, err error) {
	c, cfg := &candidate{Options: o, self: o.Host.Self()}, o.Host.Config
	if c.watcher, err = o.Host.Watcher(c.self); err != nil {
		return out, err
	}
	var watching sync.WaitGroup
	defer watching.Wait()
	bounded, cancel := context.WithCancel(ctx)
	defer cancel()
	if !cfg.Autopilot {
		defer time.AfterFunc(cfg.DiscoveryTimeout, cancel).Stop()
	}
	watching.Go(func() { c.watcher.Run(bounded) })
	out, err = c.run(bounded)
	if err != nil && bounded.Err() != nil && ctx.Err() == nil {
		return out, fmt.Errorf("%w after --discovery-timeout %s: %s", bootstrap.ErrTimeout, cfg.DiscoveryTimeout, c.reason)
	}
	return out, err
}

func (c *candidate) run(ctx context.Context) (Outcome, error) {
	if err := c.identify(ctx); err != nil {
		return Outcome{}, err
	}
	if err := c.loadCredentials(); err != nil {
		return Outcome{}, err
	}
	defer func() { c.credentials.Load().client.CloseIdleConnections() }()
	urls, err := c.listenURLs()
	if err != nil {
		return Outcome{}, err
	}
	listeners, err := c.Listen(ctx, urls)
	if err != nil {
		return Outcome{}, err
	}
	c.publish(int(c.Host.Config.ClusterSize))
	defer c.serve(listeners)()
	for {
		out, done, err := c.round(ctx)
		if done || err != nil {
			return out, err
		}
		pause := formingPoll
		if c.record.Joining {
			pause = joiningPoll
		}
		if !wait.For(ctx, pause) {
			return out, ctx.Err()
		}
	}
}

// identify waits until discovery lists this host, and loads its record.
func (c *candidate) identify(ctx context.Context) error {
	for {
		answer, err := c.watcher.Latest()
		if errors.Is(err, bootstrap.ErrRefused) {
			return err
		}
		if err == nil && answer.Self != bootstrap.Unknown && len(answer.ClientURLs) > 0 {
			own := answer.Peers[answer.Self]
			c.self = bootstrap.Self{Name: own.Name, PeerURLs: own.PeerURLs, ClientURLs: answer.ClientURLs}
			break
		}
		switch {
		case err == nil:
			c.report(strings.Join(answer.Missing, "; "))
		case !errors.Is(err, addresses.ErrNoAnswer):
			c.report(err.Error())
		}
		if !wait.For(ctx, formingPoll/4) {
			return ctx.Err()
		}
	}
	own := bootstrap.Plan{PeerURLs: c.self.PeerURLs, Secure: config.AllSecure(c.self.PeerURLs)}
	own.Members = []bootstrap.Member{{Name: c.self.Name, PeerURLs: c.self.PeerURLs}}
	if err := c.Host.CheckSchemes(own); err != nil {
		return err
	}
	old, err := formation.Load(c.Host.Dir.FormationPath())
	if err != nil {
		return err
	}
	c.record = old.Resume(datadir.NewInstance(), c.self.Name, c.self.PeerURLs)
	if c.Former.MemberID != 0 || c.Refused != 0 || c.Host.ID.Joining {
		c.record, _ = c.record.Apply(formation.Decision{Action: formation.Join})
	}
	return c.record.Save(c.Host.Dir.FormationPath())
}

// publish sets the status that the other hosts get, and returns it.
func (c *candidate) publish(size int) formation.Status {
	r := c.record
	r.Joining = r.Joining || c.Host.Config.InitialClusterState == config.ClusterStateExisting
	status := r.Status(size, c.proposal)
	c.status.Store(&status)
	return status
}

// round asks all hosts once, and takes one step.
func (c *candidate) round(ctx context.Context) (out Outcome, done bool, err error) {
	if err := c.loadCredentials(); err != nil {
		c.report(err.Error())
		return out, false, nil
	}
	listed, failure := c.watcher.Latest()
	size := int(c.Host.Config.ClusterSize)
	if size == 0 { // all listed hosts found the cluster
		if size = len(listed.Peers); failure == nil && len(listed.Missing) > 0 {
			failure = errors.New(strings.Join(listed.Missing, "; "))
		}
	}
	// A host that has been added does not wait for the member that it replaces. One with old data
	// needs all answers, for checkFormer.
	answers := askUntil(ctx, c.credentials.Load().client, c.targets(listed), c.request(), func(r Response) bool {
		return c.record.Joining && c.Former.MemberID == 0 && slices.ContainsFunc(r.Members, c.addedAs)
	})
	if ctx.Err() != nil {
		return out, false, ctx.Err()
	}
	if err := c.checkFormer(answers); err != nil {
		return out, false, err
	}
	self, view := c.publish(size), c.view(answers)
	d := formation.Decide(self, view)
	if failure != nil && !self.Consented && d.Action != formation.Join { // a cluster may be among the hosts that are missing
		d = formation.Decision{Reason: failure.Error()}
	}
	if next, changed := c.record.Apply(d); changed {
		if err := next.Save(c.Host.Dir.FormationPath()); err != nil {
			return out, false, err
		}
		c.record = next
	}
	c.proposal = d.Plan
	c.publish(size)
	switch d.Action {
	case formation.Found:
		out.Plan, err = c.found(ctx, d.Plan)
		return out, true, err
	case formation.Join:
		out, done = c.join(ctx, answers)
	case formation.Wait, formation.Release:
		c.report(d.Reason + c.advice(view))
	case formation.Consent:
	}
	return out, done, nil
}

// targets returns the URLs to ask.
func (c *candidate) targets(listed bootstrap.Answer) []string {
	urls := slices.Clone(c.members)
	for _, p := range listed.Peers {
		urls = append(urls, p.PeerURLs...)
	}
	for _, t := range c.record.Consent {
		urls = append(urls, t.PeerURLs...)
	}
	return slices.DeleteFunc(urls, func(u string) bool { return slices.Contains(c.self.PeerURLs, u) })
}

func (c *candidate) request() Request {
	r := Request{Incarnation: c.Former.Incarnation}
	if cfg := c.Host.Config; cfg.Autopilot {
		r.Join = &Join{Name: c.self.Name, PeerURLs: c.self.PeerURLs, Zone: cfg.Zone, Refused: c.Refused}
	}
	return r
}

// checkFormer refuses to give up the data of a removed member for another cluster. That may have been
// restored from an older backup.
func (c *candidate) checkFormer(answers []Answer) error {
	if c.Former.MemberID == 0 {
		return nil
	}
	for _, a := range answers {
		if len(a.Members) > 0 && (a.ClusterID != c.Former.ClusterID || a.Incarnation != "" && a.Incarnation != cmp.Or(c.Former.Incarnation, a.Incarnation)) {
			return fmt.Errorf("--data-dir %q contains a removed member of another cluster than the one at %s: to join that cluster, move the directory aside", c.Host.Dir.Path, a.URL)
		}
	}
	return nil
}

// view sorts the answers for formation.Decide.
func (c *candidate) view(answers []Answer) (v formation.View) {
	seen, silent := map[string]bool{c.record.Instance: true}, map[string]time.Time{}
	v.SilenceLasted = true
	for _, a := range answers {
		switch {
		case a.Err != nil && !a.Connected && c.otherFamily(a.URL):
		case a.Err != nil && !a.Connected:
			silent[a.URL] = cmp.Or(c.silent[a.URL], time.Now())
			v.Silent, v.SilenceLasted = append(v.Silent, a.URL), v.SilenceLasted && time.Since(silent[a.URL]) > silenceGrace
		case a.Err != nil:
			v.Unknown = append(v.Unknown, fmt.Sprintf("%s (%v)", a.URL, config.SocketCause(a.Err)))
		case a.Phase == formation.Member || !seen[a.Instance]:
			seen[a.Instance], a.Formed = true, len(a.Members) > 0 && !c.awaitsFounder(a.Response)
			v.Hosts = append(v.Hosts, a.Status)
		}
	}
	c.silent = silent
	return v
}

// otherFamily reports whether a URL has an IPv6 address while this host uses IPv4, or the reverse. A name
// with A and AAAA records lists each host twice, and a host may only be reachable at one of its addresses.
func (c *candidate) otherFamily(peerURL string) bool {
	family := func(u string) int {
		_, hostPort, _ := strings.Cut(u, "://")
		addr, _ := netip.ParseAddrPort(hostPort) // a name has no bits
		return addr.Addr().BitLen()
	}
	own, other := family(c.self.PeerURLs[0]), family(peerURL)
	return own != 0 && other != 0 && own != other
}

// awaitsFounder reports whether a member was founded with this host's consent, and still lists it
// as a founding member that has not started.
func (c *candidate) awaitsFounder(r Response) bool {
	id := bootstrap.MemberID(c.self.PeerURLs, c.Host.Config.InitialClusterToken)
	return r.Consented && r.Plan.Equal(c.record.Consent) &&
		slices.ContainsFunc(r.Members, func(m bootstrap.Member) bool { return m.ID == id && m.Name == "" })
}

// found returns the plan of a founding member.
func (c *candidate) found(ctx context.Context, plan formation.Plan) (bootstrap.Plan, error) {
	source := new(bootstrap.Static)
	for _, t := range plan {
		source.Peers = append(source.Peers, bootstrap.Peer{Name: t.Name, PeerURLs: t.PeerURLs})
	}
	return bootstrap.Resolve(ctx, source, c.self, c.Host.ResolveOptions(false, nil))
}

// addedAs reports whether this host may start as a member.
func (c *candidate) addedAs(m bootstrap.Member) bool {
	return m.Name == "" && m.ID != c.Refused && m.ID != c.Former.MemberID && bootstrap.SpelledAlike(m.PeerURLs, c.self.PeerURLs)
}

// join returns the plan of a joining member, if the cluster has added this host.
func (c *candidate) join(ctx context.Context, answers []Answer) (out Outcome, done bool) {
	plan := bootstrap.Plan{
		Token: c.Host.Config.InitialClusterToken, Name: c.self.Name, PeerURLs: c.self.PeerURLs, ClientURLs: c.self.ClientURLs,
		Secure: config.AllSecure(c.self.PeerURLs),
	}
	reason := fmt.Sprintf("a cluster exists, and has not added this host; run \"conclave member add %s --peer-urls=%s\" there, or \"conclave member readmit %[1]s\" if it has lost its data", c.self.Name, c.record.URLs())
	if c.Host.Config.Autopilot {
		reason = "a cluster exists; waiting for its leader to add this host"
	}
	c.members = nil
	for _, a := range answers {
		reason = cmp.Or(a.Waiting, reason)
		for _, m := range a.Members {
			c.members = append(c.members, m.PeerURLs...)
			if c.addedAs(m) {
				plan.Members = append(plan.Members, bootstrap.Member{ID: a.Member, PeerURLs: []string{a.URL}})
			}
		}
	}
	if len(plan.Members) == 0 {
		c.report(reason)
		return out, false
	}
	plan.Self = ^uint64(0) // none of those that are asked
	var err error
	if out.Plan, out.Witnesses, err = c.Join(ctx, c.credentials.Load().client, plan); err != nil {
		c.report(err.Error())
	}
	return out, err == nil
}

// advice says how to end a wait that may never end.
func (c *candidate) advice(v formation.View) string {
	switch {
	case c.Former.MemberID != 0, len(v.Unknown) > 0:
	case c.record.Joining:
		return "; only if you have deleted that cluster on purpose, stop this host and delete " + c.Host.Dir.FormationPath()
	case c.record.Consent != nil:
		return "; if one of them is permanently lost and no cluster has ever served, stop all hosts, empty their data directories, and start them again"
	}
	return ""
}

// report logs why the host is waiting, when that changes.
func (c *candidate) report(reason string) {
	if reason != c.reason {
		c.reason = reason
		c.Waiting(reason)
		if reason != "" {
			c.Host.Log.Info().Str("missing", reason).Msg("waiting to found or join a cluster")
		}
	}
}
