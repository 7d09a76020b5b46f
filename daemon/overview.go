package daemon

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/version"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// overviewCacheTTL is how long a response is reused: however many browsers are open, the members are
// asked no more often than that.
const overviewCacheTTL = 500 * time.Millisecond

// withCache returns a function that caches the result of query for overviewCacheTTL. Concurrent callers share one
// query.
func withCache[T any](query func(context.Context) *T) func(context.Context) *T {
	var (
		mu       sync.Mutex // held while the members are queried
		cached   *T
		cachedAt time.Time
	)
	return func(ctx context.Context) *T {
		mu.Lock()
		defer mu.Unlock()
		if cached == nil || time.Since(cachedAt) >= overviewCacheTTL {
			cached, cachedAt = query(context.WithoutCancel(ctx)), time.Now() // other callers use the response, too
		}
		return cached
	}
}

// queryMembers returns a result for each entry: that of own for this member, and that of fetch
// for the others, which it calls concurrently with their peer URLs.
func queryMembers[T any](ctx context.Context, rep *reporter, entries []fsm.Member, own func() T, fetch func(context.Context, *host.Client, []string) T) []T {
	results := make([]T, len(entries))
	client := rep.host.ClientWith(rep.overviewTLS())
	defer client.Close()
	links := rep.mesh.Peers()
	for _, p := range links {
		rep.pinPeerAddress(client, p)
	}

	slots := make(chan struct{}, host.MaxParallelRequests)
	var wait sync.WaitGroup
	for i, e := range entries {
		if e.ID == rep.host.ID.MemberID {
			wait.Go(func() { results[i] = own() })
			continue
		}
		slots <- struct{}{}
		wait.Go(func() {
			defer func() { <-slots }()

			timeout := host.ReportTimeoutAt(linkTo(links, e.ID).RTT)
			ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("no response within %s", timeout))
			defer cancel()
			results[i] = fetch(ctx, client, e.PeerURLs)
		})
	}
	wait.Wait()
	return results
}

// overview returns the state of all members.
func (rep *reporter) overview(ctx context.Context) *conclavepb.OverviewResponse {
	m := rep.running.Load()
	entries := m.View().Members.All()
	reports := queryMembers(ctx, rep, entries, func() doctor.Member { return rep.report(m) }, fetchReport)

	resp := &conclavepb.OverviewResponse{MemberId: hex(rep.host.ID.MemberID), ClusterName: clusterName(rep.host.Config)}
	own := &conclavepb.RaftReport{ClusterId: hex(rep.host.ID.ClusterID), Incarnation: m.View().Incarnation}
	for i, e := range entries {
		if r := reports[i].Raft; r != nil && (r.MemberId != hex(e.ID) || conclavepb.OtherCluster(r, own)) {
			reports[i] = doctor.Member{Err: fmt.Sprintf("another member responds at its address: %q (%s) of cluster %s", r.Name, r.MemberId, r.ClusterId)}
		}
		reports[i].At = cmp.Or(e.Name, hex(e.ID))
		resp.Members = append(resp.Members, &conclavepb.OverviewMember{
			Id: hex(e.ID), Name: e.Name, Learner: e.Learner, ClientUrls: e.ClientURLs,
			Error: reports[i].Err, Raft: reports[i].Raft, Figures: reports[i].Figures,
		})
		if reports[i].Err != "" {
			reports[i].Err += "; check this host's network, and start that member if it is stopped"
			reports[i].Advised = true
		}
	}

	resp.Findings = doctor.Findings(ctx, reports)
	resp.Status = doctor.Summarize(doctor.Observation{Overview: resp, Now: time.Now()})
	return resp
}

// clusterName returns the cluster's name for operators, empty if they gave it none. The default
// token is not a name, since all etcds share it.
func clusterName(c Config) string {
	if token := c.InitialClusterToken; token != "" && token != NewConfig().InitialClusterToken {
		return token
	}
	return cmp.Or(c.DiscoverySRV, config.SharedDomain(c))
}

// overviewTLS returns the TLS settings for other members' peer ports, nil for plaintext.
func (rep *reporter) overviewTLS() *tls.Config {
	if client := rep.security.peerClient(); client != nil {
		return client(0)
	}
	return nil
}

// fetchReport returns a member's report from the first of its URLs that responds.
func fetchReport(ctx context.Context, client *host.Client, urls []string) doctor.Member {
	failure := "it has no peer URL"
	for _, u := range urls {
		report, err := client.Report(ctx, u)
		switch {
		case err == nil:
			return report
		case ctx.Err() != nil:
			return doctor.Member{Err: context.Cause(ctx).Error()}
		}
		failure = err.Error()
	}
	return doctor.Member{Err: failure}
}

// memberStats returns this member's report about itself, without its view of the raft cluster.
func (rep *reporter) memberStats(m *member.Member) *conclavepb.MemberFigures {
	f := &conclavepb.MemberFigures{Version: version.Conclave}
	if s, err := m.Status(rep.ctx); err == nil {
		f.Revision = s.GetHeader().GetRevision()
		f.Size = s.GetDbSize()
		f.InUse = s.GetDbSizeInUse()
		f.Quota = s.GetDbSizeQuota()
	}

	for _, cert := range rep.security.certificatesInUse() {
		if expiry := cert.NotAfter.Unix(); !cert.IsCA && (f.CertificateEnds == 0 || expiry < f.CertificateEnds) {
			f.CertificateEnds = expiry
		}
	}

	if rep.isReady() { // the server exists only once the member is ready
		count, took := rep.server.Writes()
		f.Writes = count
		f.WriteSeconds = took.Seconds()
	}

	if len(rep.host.Config.ListenConsoleURLs) > 0 {
		f.ConsoleUrls = config.AdvertiseURLs(rep.host.Config.ListenConsoleURLs, config.LocalNetwork()).Strings()
	}
	return f
}

// report returns a member's report about itself. It needs neither a quorum nor the disk.
func (rep *reporter) report(m *member.Member) doctor.Member {
	r := m.RaftReport()
	view := m.View()
	if r.Ready = rep.isReady(); r.Ready {
		rep.server.ReportFollowing(r)
		r.ClientTrouble = rep.server.ClientTrouble()
	}

	levels := &conclavepb.UpgradeStatusResponse{Level: view.Level, Capable: view.Members.Capable()}
	for _, e := range view.Members.All() {
		levels.Members = append(levels.Members, &conclavepb.MemberLevel{Id: e.ID, Name: e.Name, Level: e.Level})
	}
	return doctor.Member{Raft: r, Levels: levels, Figures: rep.memberStats(m)}
}
