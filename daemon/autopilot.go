package daemon

import (
	"cmp"
	"context"
	"crypto/rand"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/prom"
	"github.com/conclave-kv/conclave/member"
	"github.com/conclave-kv/conclave/member/autopilot"
)

// watchDiscovery starts the lookups of a member that keeps using discovery after its first start.
func (a *attempt) watchDiscovery(context.Context) (err error) {
	if !config.UsesConsent(a.host.Config) {
		return nil
	}
	id := a.host.ID
	if a.discovered, err = a.host.Watcher(bootstrap.Self{Name: id.Name, ClientURLs: id.ClientURLs, PeerURLs: id.PeerURLs}); err != nil {
		return err
	}
	a.wg.Go(func() { a.discovered.Run(a.ctx) })
	return nil
}

// autopilotOptions is nil without --autopilot.
func (a *attempt) autopilotOptions() *autopilot.Options {
	if !a.host.Config.Autopilot {
		return nil
	}

	// Without --cluster-size, the target size starts as the number of voters, which is the size of a token.
	o := &autopilot.Options{Seed: int(a.host.Config.ClusterSize), OwnMembers: config.ListsOwnMembers(a.host.Config)}
	if a.host.ID.Recovered != nil { // its only voter says nothing about the size
		o.Seed = config.RecoveredSize(a.host.Config)
	}
	if !o.OwnMembers {
		o.Discover = a.discovered.URLs
	}
	return o
}

// recordActions returns the function that counts and audits automatic changes.
func (a *attempt) recordActions() func(autopilot.Action) {
	actions := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "conclave_autopilot_actions_total", Help: "Number of automatic membership changes and leadership transfers that this member has made as the leader.",
	}, []string{"action"})
	for _, kind := range []autopilot.Kind{autopilot.Add, autopilot.Promote, autopilot.Remove, autopilot.Transfer} {
		actions.WithLabelValues(string(kind))
	}

	a.registry.MustRegister(actions, prom.GaugeFunc("conclave_autopilot_target_size", "Number of voters that autopilot keeps, or 0 if none is set.",
		func() float64 { return float64(a.openedMachine.Load().View().Members.Size()) }))
	a.registry.MustRegister(a.process.healingMetric())

	return func(action autopilot.Action) {
		actions.WithLabelValues(string(action.Kind)).Inc()
		a.auditAutomatic(time.Now(), "/conclave.Member/Autopilot", []audit.Fact{
			{Name: "action", Value: string(action.Kind)}, {Name: "id", Value: hex(action.Member.ID)}, {Name: "name", Value: action.Name()}, {Name: "reason", Value: action.Reason},
		})
	}
}

// standbyReason tells a host that asks to join why it has to wait. Only the leader knows that.
func (a *attempt) standbyReason(m *member.Member, name string) string {
	switch report := m.AutopilotReport(); {
	case m.Leader() != a.host.ID.MemberID:
		return ""
	case report == nil:
		return "the leader, " + a.host.ID.Name + ", runs without --autopilot"
	case strings.HasPrefix(report.GetWaiting(), name+" "):
		return "this host is a standby: " + report.GetWaiting()
	}
	return "this host is a standby"
}

// reserveMemberID returns the ID under which autopilot adds the holder of a new join token.
func reserveMemberID(peerURLs []string) (urls []string, id uint64, err error) {
	if urls, err = bootstrap.ParseURLs("--peer-urls", peerURLs); err == nil && !config.AllSecure(urls) {
		err = bootstrap.Refusef("--peer-urls %s: members with the built-in CA use https", strings.Join(urls, ","))
	}
	return urls, bootstrap.MemberID(urls, rand.Text()), err
}

// requestJoin passes the holder of a valid join token to autopilot. It returns why the holder has to
// wait, or "" if autopilot will never add it.
func (a *attempt) requestJoin(id uint64, name string, peerURLs []string) string {
	m := a.running.Load()
	if m == nil || m.View().Members.Removed(id) {
		return ""
	}
	valid := func() bool { return m.View().Ledger.HasUsableToken(id, a.host.Now().Unix()) }
	m.RequestJoin(autopilot.Host{ID: id, Name: name, PeerURLs: peerURLs, Valid: valid})
	return cmp.Or(a.standbyReason(m, name), "waiting for the leader to add this host")
}
