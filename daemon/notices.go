package daemon

import (
	"context"
	"net/url"
	"slices"

	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/notice"
	"github.com/conclave-kv/conclave/internal/health"
)

// addNotice adds a notice to this member's reports, and logs it once. Only a fault is a warning.
func (a *attempt) addNotice(n *notice.Notice) {
	if a.notices.Add(n) {
		a.logNotice(n)
	}
}

func (a *attempt) logNotice(n *notice.Notice) {
	line := a.log.Info
	if n.Fault {
		line = a.log.Warn
	}
	line().Str("reason", n.Code).Msg(n.Message)
}

// watchNotices starts the checks for notices, and returns member.Config.Notices.
func (a *attempt) watchNotices() func() []*notice.Notice {
	own := a.process.cfg // without a restore request, which is gone by now
	for _, n := range notice.Settings(own, a.step.Action == start.Join) {
		a.addNotice(n)
	}

	files := notice.NewFiles(a.ctx, own)
	for _, n := range files.Notices() {
		a.logNotice(n)
	}
	a.background(files.Run)

	restart := notice.NewRestart(a.host.UserConfig)
	a.background(restart.Run)

	names := a.watchNames()
	dns := a.watchPeerNames()
	records := a.watchRecords(names)
	sharedURL := a.watchSharedURL()
	secret := notice.NewSecret(a.host.Config.ClusterSecretFile, a.host.Dir.Path)
	a.background(secret.Run)

	inodes := notice.NewInodes(a.host.Dir.Path, a.host.Config.WalDir)
	a.registry.MustRegister(inodeCollector{inodes})
	a.background(inodes.Run)

	return func() []*notice.Notice {
		all := append(dns.Notices(), a.notices.All()...)
		all = append(all, inodes.Notices()...)
		if !a.isReady() { // the membership and the certificate may be out of date
			return all
		}

		if names != nil {
			all = append(all, names.Notices()...)
		}
		if records != nil {
			all = append(all, records.Notices()...)
		}
		if sharedURL != nil {
			all = append(all, sharedURL.Notices()...)
		}
		if a.security.hasAdoption() {
			all = append(all, a.security.adoption.Notices()...)
		}
		if a.security.uses != nil {
			all = append(all, a.security.uses.Notices()...)
		}

		all = append(all, a.security.caNotices()...)
		all = append(all, a.acmeNotices()...)
		all = append(all, a.hintNotices(dns)...)
		all = append(all, a.auditNotices()...)
		all = append(all, a.logOutputNotices()...)
		all = append(all, files.Notices()...)
		all = append(all, restart.Notices()...)
		all = append(all, secret.Notices()...)
		all = append(all, notice.ClusterOf(a.machine.View(), a.host.ID).Notices()...)
		return append(all, a.size().Notices()...)
	}
}

func (a *attempt) auditNotices() []*notice.Notice {
	if !a.audit.Failing() {
		return nil
	}

	kind := health.AuditUnwritable
	if a.host.Config.AuditFailClosed {
		kind = health.AuditRejectsRequests
	}
	return []*notice.Notice{kind.New(nil).Notice()}
}

func (a *attempt) logOutputNotices() (notices []*notice.Notice) {
	if a.process.failingLogs == nil {
		return nil
	}

	for _, output := range a.process.failingLogs() {
		notices = append(notices, health.LogOutputFailing.New(health.Args{"output": output}).Notice())
	}
	return notices
}

// watchNames returns nil unless clients find this member in SRV records, and can verify its certificate.
func (a *attempt) watchNames() *notice.Names {
	c := a.host.Config
	sec := a.security
	if c.DiscoverySRV == "" || sec.settings == nil || config.SelfSigned(c.ClientTLS) {
		return nil
	}
	port := host.WithSNI(sec.settings.ClientServer(), sec.sni)
	if port == nil {
		return nil
	}

	names := notice.NewNames(func(ctx context.Context) []string {
		self, _ := a.machine.View().Members.Get(a.host.ID.MemberID)
		return a.host.PublishedNames(ctx, self.PeerURLs)
	}, port, sec.renewer != nil)
	a.background(names.Run)
	return names
}

// watchRecords returns nil unless the cluster is published in SRV records.
func (a *attempt) watchRecords(names *notice.Names) *notice.Records {
	if a.host.Config.DiscoverySRV == "" {
		return nil
	}

	records := notice.NewRecords(func(ctx context.Context) []url.URL {
		var clientURLs []string
		for _, m := range a.machine.View().Members.All() {
			if len(m.ClientURLs) == 0 {
				return nil // it has not started, and any record may be its own
			}
			clientURLs = append(clientURLs, m.ClientURLs...)
		}
		return a.host.UnmatchedRecords(ctx, clientURLs)
	}, names)
	a.background(records.Run)
	return records
}

// watchSharedURL returns nil unless this member has taken its client URLs from SRV records.
func (a *attempt) watchSharedURL() *notice.SharedURL {
	c := a.host.UserConfig
	if c.DiscoverySRV == "" || len(c.AdvertiseClientURLs) > 0 {
		return nil
	}

	shared := notice.NewSharedURL(func(ctx context.Context) []string {
		if len(a.machine.View().Members.All()) < 2 {
			return nil
		}
		found, _ := dnssrv.ClientEndpoints(ctx, a.host.Resolver, c.DiscoverySRV, c.DiscoverySRVName) // other notices report DNS
		return slices.Concat(found.TLS, found.Plain)
	}, host.DNSName(a.host.ID.PeerURLs), a.host.ID.ClientURLs)
	a.background(shared.Run)
	return shared
}

func (a *attempt) size() notice.Size {
	members := a.machine.View().Members
	s := notice.Size{Flag: int(a.host.Config.ClusterSize), Autopilot: a.host.Config.Autopilot, Target: members.Size()}
	s.Resized, s.Known = members.Resized()
	if !a.host.ID.Joining {
		s.Founders = len(a.host.ID.Members)
	}
	for _, m := range members.All() {
		if !m.Learner {
			s.Voters++
		}
	}
	return s
}
