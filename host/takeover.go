package host

import (
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/host/takeover"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

const (
	// etcdStopTimeouts is how long a takeover waits for etcd's other members to stop, in election timeouts. Members
	// that get SIGTERM together do not exit together: the leader first tries to transfer its role.
	etcdStopTimeouts = 10
	// takeoverPoll is the pause between two rounds of reports.
	takeoverPoll = 200 * time.Millisecond
	// takeoverGrace is how long after its start a member waits for voters that it could do without.
	takeoverGrace = 2 * time.Second
	// convertGrace is how long it waits for a member that has stopped reporting. That one may have converted its
	// database, and be about to open its port again.
	convertGrace = 10 * time.Second
	// refusalLinger bounds how long a member that refuses keeps reporting, so that the others refuse too.
	refusalLinger = 10 * time.Second
)

// TakeOverOptions connect a takeover to the starting process.
type TakeOverOptions struct {
	// Listen opens the peer port.
	Listen func(context.Context, config.URLs) ([]net.Listener, error)
	// OnWaiting is told why the member cannot convert yet.
	OnWaiting func(reason string)
}

// TakeOver converts a data directory of etcd, once takeover.Decide allows it. It refuses while another member
// runs etcd: the two cannot form a cluster, and etcd does not start from a converted directory.
func (h *Host) TakeOver(ctx context.Context, o TakeOverOptions) error {
	x := &exchange{h: h, o: o}
	defer x.close() // the member keeps reporting while it converts
	decide := func(id datadir.Identity, authentication bool) (takeover.Step, error) {
		if !authentication && h.RequiresAuthentication() {
			return takeover.Step{}, fmt.Errorf("--first-state and ETCD_ROOT_PASSWORD apply only to a new cluster, and the etcd in --data-dir %q has authentication disabled. "+
				"The directory is unchanged: enable authentication with etcd first, or remove the setting", h.Dir.Path)
		}
		if err := h.checkEtcdPorts(ctx, id); err != nil {
			return takeover.Step{}, err
		}

		self := id.TakeoverReport()
		if err := x.open(ctx, self); err != nil {
			return takeover.Step{}, err
		}
		return x.decide(ctx, self)
	}
	return h.Dir.TakeOver(h.Config.InitialClusterToken, h.UserConfig.AdvertisePeerURLs.Strings(), h.Log, decide)
}

// checkEtcdPorts refuses the ports that the converted member would refuse, while etcd can still start from its directory.
func (h *Host) checkEtcdPorts(ctx context.Context, id datadir.Identity) error {
	if urls := h.UserConfig.AdvertiseClientURLs; len(urls) > 0 {
		id.ClientURLs = urls.Strings()
	}
	_, _, err := h.deriveListenURLs(ctx, id.Plan())
	return err
}

// RequiresAuthentication reports whether the settings ask for it, and nothing else keeps anonymous clients out.
func (h *Host) RequiresAuthentication() bool {
	if !h.HasFirstState() || h.Config.ClientCertOptional {
		return false
	}
	first, err := h.ReadFirstState()
	return err == nil && first.Want.Authentication
}

// decide gathers reports until the member may convert, or must refuse.
func (x *exchange) decide(ctx context.Context, self takeover.Report) (takeover.Step, error) {
	graceEnd := time.Now().Add(takeoverGrace)
	var previous []takeover.Report
	for {
		peers, err := x.awaitReports(ctx)
		if err != nil {
			return takeover.Step{}, err
		}

		if takeover.Vanished(previous, peers) {
			graceEnd = time.Now().Add(convertGrace)
		}
		previous = peers

		early := time.Now().Before(graceEnd)
		step := takeover.Decide(takeover.Evidence{Self: self, Peers: peers, InGracePeriod: early, Force: x.h.Config.ForceNewCluster})
		announced := self.Intent == step.Action
		self.Intent = step.Action
		x.publish(self)

		switch {
		case step.Action == takeover.Refuse:
			x.linger(ctx)
			refusal := step.Problem()
			refusal.Message = fmt.Sprintf("--data-dir %q: %s. The directory is unchanged", x.h.Dir.Path, step.Reason)
			return step, refusal
		case step.Action == takeover.Wait:
			x.o.OnWaiting(step.Problem().Error())
			wait.For(ctx, takeoverPoll)
		case step.Action == takeover.Convert && !announced:
			// Ask again. Of two members that announce this at the same time, at least one sees the other.
		default:
			x.o.OnWaiting("this member is converting its data directory")
			return step, nil
		}
	}
}

// awaitReports returns the reports of the other members, from a round in which none of them runs etcd.
func (x *exchange) awaitReports(ctx context.Context) ([]takeover.Report, error) {
	h := x.h
	if err := x.loadCredentials(); err != nil {
		return nil, err
	}

	deadline := time.Now().Add(etcdStopTimeouts * h.Config.ElectionTimeout)
	for first := true; ; first = false {
		reports, running := x.survey(ctx, !first)
		switch {
		case running == "" || ctx.Err() != nil:
			return reports, ctx.Err()
		case time.Now().After(deadline):
			return nil, fmt.Errorf("--data-dir %q belongs to an etcd cluster that is still running: %s. The directory is unchanged, so start etcd on it again. "+
				"Members cannot switch one at a time: stop all of them, then start conclave on each; see docs/replace-etcd.md", h.Dir.Path, running)
		case first:
			h.Log.Warn().Str("running", running).Msg("waiting for the other etcd members to stop before taking over the data directory")
		}
		wait.For(ctx, h.Config.ElectionTimeout/4)
	}
}

// linger returns when no other member is waiting for this one's report.
func (x *exchange) linger(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, refusalLinger)
	defer cancel()
	for {
		peers, _ := x.survey(ctx, false)
		undecided := slices.ContainsFunc(peers, func(r takeover.Report) bool { return r.Intent == takeover.Wait })
		if !undecided || !wait.For(ctx, takeoverPoll) {
			return
		}
	}
}
