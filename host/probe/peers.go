package probe

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// survey has the responses of all peer URLs.
type survey struct {
	answers    []doctor.Answer
	running    *bootstrap.Running // the cluster, if a member of it answered
	runningURL string             // URL of that member
	err        error              // why no peer could be asked
	foreign    string             // a peer in the settings that belongs to another cluster

	evidence    start.Evidence // for start.Decide
	evidenceErr error          // why it is incomplete
}

// surveyPeers is the one survey that all checks share. It asks the members in the settings and the hosts that a
// start would ask, and then the members that the running cluster has in their place.
func (d *dryRun) surveyPeers(ctx context.Context) survey {
	known := d.peers
	if d.peersErr != nil || len(known.PeerURLs) == 0 {
		return survey{}
	}

	probe, err := d.newPeerProbe(known.Plan)
	if err != nil {
		return survey{err: err, evidenceErr: err}
	}
	defer probe.client.Close()
	probe.client.Timeout = host.ReportTimeout

	if d.takesOver() { // the list of members is current, and start.Decide needs no evidence
		s := probe.probeAll(ctx, known.Members)
		s.answers = slices.DeleteFunc(s.answers, d.etcd.isStoppedLearner)
		return s
	}

	var s, listed survey
	var requests sync.WaitGroup
	if !d.remote {
		requests.Go(func() { s.evidence, s.evidenceErr = d.evidence(ctx, probe, known) })
	}
	if !d.host.Fresh {
		requests.Go(func() { listed = d.surveyListed(ctx, probe, known) })
	}

	members := probe.probeAll(ctx, known.Members)
	if members.running == nil && known.Formed {
		requests.Wait()
		members.running, members.runningURL = findMovedCluster(ctx, probe, s.evidence, listed)
	}

	ownPortClosed := slices.ContainsFunc(members.answers, func(a doctor.Answer) bool { return a.Own && a.State == doctor.Closed })
	switch {
	case members.running != nil:
		members = d.surveyNewMembers(ctx, probe, members)
	case known.Formed && d.dynamicPort() && ownPortClosed:
		members = survey{err: doctor.ErrAddressUnknown} // it may be running on a port that it has not recorded yet
	}

	requests.Wait()
	s.answers = members.answers
	s.running = members.running
	s.runningURL = members.runningURL
	s.err = members.err
	if listed.running != nil && listed.running.ClusterID != known.ClusterID { // the directory may be in the wrong place
		s.foreign = fmt.Sprintf("%s belongs to cluster %x", listed.runningURL, listed.running.ClusterID)
	}
	return s
}

// findMovedCluster looks for the member's cluster after all members that its directory knows have moved or were
// replaced. It tries discovery, --initial-cluster and the host record, and also returns the URL that answered.
func findMovedCluster(ctx context.Context, probe *peerProbe, evidence start.Evidence, listed survey) (*bootstrap.Running, string) {
	for _, p := range evidence.ClusterPeers() {
		if len(p.Members) > 0 {
			return new(host.RunningOf(p)), p.URL
		}
	}
	found := listed
	if found.running == nil && evidence.Record != nil {
		found = probe.probeAll(ctx, slices.DeleteFunc(slices.Clone(evidence.Record.Peers), func(m bootstrap.Member) bool {
			return hasSameURLs(evidence.Dir.Peers, m.PeerURLs)
		}))
	}
	if found.running == nil || found.running.ClusterID != evidence.Dir.Cluster.ClusterID {
		return nil, ""
	}
	return found.running, found.runningURL
}

func hasSameURLs(members []bootstrap.Member, peerURLs []string) bool {
	return slices.ContainsFunc(members, func(m bootstrap.Member) bool { return slices.Equal(m.PeerURLs, peerURLs) })
}

// surveyListed asks the members in --initial-cluster that the data directory does not know.
func (d *dryRun) surveyListed(ctx context.Context, probe *peerProbe, known doctor.Peers) survey {
	list, err := bootstrap.ParseRunningCluster(d.host.UserConfig.InitialCluster)
	if err != nil {
		return survey{} // a restart does not use it
	}
	var others []bootstrap.Member
	for _, p := range list {
		if !hasSameURLs(known.Members, p.PeerURLs) {
			others = append(others, bootstrap.Member{Name: p.Name, PeerURLs: p.PeerURLs})
		}
	}
	return probe.probeAll(ctx, others)
}

// surveyNewMembers drops the members that have left the running cluster, and queries those that
// have joined or moved. One that has never started is expected to run only if it replaces another.
func (d *dryRun) surveyNewMembers(ctx context.Context, probe *peerProbe, s survey) survey {
	before := len(s.answers)
	s.answers = slices.DeleteFunc(s.answers, func(a doctor.Answer) bool {
		standby := a.Own && a.State == doctor.Waits // it explains why this host's peer port is in use
		return a.State != doctor.Serves && !standby && !slices.ContainsFunc(s.running.Members, func(m bootstrap.Member) bool { return hasURL(m, a.URL) })
	})

	added := slices.DeleteFunc(slices.Clone(s.running.Members), func(m bootstrap.Member) bool {
		notExpectedToRun := m.Name == "" && len(s.answers) == before
		return notExpectedToRun || slices.ContainsFunc(s.answers, func(a doctor.Answer) bool { return hasURL(m, a.URL) })
	})
	s.answers = append(s.answers, probe.probeAll(ctx, d.withNames(added)).answers...)

	for i, a := range s.answers {
		unnamed := func(m bootstrap.Member) bool { return m.Name == "" && hasURL(m, a.URL) }
		s.answers[i].NeverStarted = slices.ContainsFunc(s.running.Members, unnamed)
	}
	return s
}

func hasURL(m bootstrap.Member, peerURL string) bool {
	return slices.ContainsFunc(m.PeerURLs, func(u string) bool { return bootstrap.SameURL(u, peerURL) })
}

type peerProbe struct {
	host     *host.Host
	client   *host.Client
	settings pki.Settings // nil: plaintext, or self-signed certificates
	tls      *tls.Config  // of client
	ownURLs  []string
	listen   config.URLs // where this host's member listens for peers
}

func (d *dryRun) newPeerProbe(plan bootstrap.Plan) (*peerProbe, error) {
	a := &peerProbe{host: d.host, ownURLs: plan.PeerURLs}
	if !d.remote && !d.takesOver() {
		a.listen = d.host.Config.ListenPeerURLs
	}

	if config.SelfSigned(d.host.Config.PeerTLS) && (d.host.Config.ClusterSecretFile == "" || d.host.OldPeersOpen()) {
		a.tls = &tls.Config{InsecureSkipVerify: true} //nolint:gosec // as such members do
		a.client = d.host.ClientWith(a.tls)
		return a, nil
	}

	restores := d.host.Fresh && d.host.Config.RestoreFrom != ""
	if d.isCandidate() || restores { // like package join: peers would refuse the ID of a member that had this address
		plan.Self = ^plan.Self
	}
	plan.Self = cmp.Or(d.removed.MemberID, plan.Self) // the directory still has that member's certificates

	reader := &host.Host{Config: d.host.Config, Dir: d.host.Dir, Fresh: d.host.Fresh, Log: d.host.Log}
	// Loading a self-signed certificate may write a new one, and invalid settings are reported already.
	if config.SelfSigned(reader.Config.ClientTLS) || d.invalidSettings {
		reader.Config.ClientTLS = config.TLSFiles{}
	}
	settings, err := reader.PeerTLS(plan)
	if err != nil {
		return nil, err
	}

	a.settings = settings
	a.tls = host.QueryTLS(settings)
	a.client = d.host.ClientWith(a.tls)
	return a, nil
}

// probeAll asks all URLs of the members, at most host.MaxParallelRequests at the same time.
func (a *peerProbe) probeAll(ctx context.Context, members []bootstrap.Member) survey {
	var s survey
	for _, m := range members {
		for _, u := range m.PeerURLs {
			s.answers = append(s.answers, doctor.Answer{Name: m.Name, URL: u, Own: slices.Contains(a.ownURLs, u)})
		}
	}

	running := make([]*bootstrap.Running, len(s.answers))
	slots := make(chan struct{}, host.MaxParallelRequests)
	var probes sync.WaitGroup
	for i := range s.answers {
		slots <- struct{}{}
		probes.Go(func() {
			defer func() { <-slots }()
			if s.answers[i].Own {
				running[i] = a.probeOwn(ctx, &s.answers[i])
			} else {
				running[i] = a.probe(ctx, &s.answers[i])
			}
		})
	}
	probes.Wait()

	for i, r := range running {
		// This member's own list may be old.
		if r != nil && (s.running == nil || !s.answers[i].Own) {
			s.running = r
			s.runningURL = s.answers[i].URL
		}
	}
	return s
}

// probe asks one URL, fills in its response, and returns the cluster that it names.
func (a *peerProbe) probe(parent context.Context, answer *doctor.Answer) *bootstrap.Running {
	ctx, cancel := context.WithTimeout(parent, host.ReportTimeout)
	defer cancel()
	begun := time.Now()
	reply, err := a.client.Get(ctx, answer.URL, "/members")
	if err != nil {
		a.classifyError(parent, answer, err)
		return nil
	}

	if date, err := http.ParseTime(reply.Header.Get("Date")); err == nil {
		// The Date header is truncated to seconds, so add half a second, and compare with the middle of the request.
		answer.Known = true
		answer.Skew = date.Add(time.Second / 2).Sub(begun.Add(time.Since(begun) / 2))
	}
	if reply.TLS != nil && len(reply.TLS.PeerCertificates) > 0 {
		answer.Begins = reply.TLS.PeerCertificates[0].NotBefore
		answer.Ends = reply.TLS.PeerCertificates[0].NotAfter
		answer.Overdue = certificate.ExpiresSoon(reply.TLS.PeerCertificates[0], begun)
	}

	running, err := reply.Members()
	switch {
	case reply.Code == http.StatusServiceUnavailable:
		answer.State = doctor.Waits
		return nil
	case reply.Code == http.StatusBadRequest && a.usesOtherScheme(parent, answer.URL): // as etcd's port answers plaintext
		answer.State = doctor.Scheme
		return nil
	case err != nil:
		answer.State = doctor.Refuses
		answer.Err = err
		if reply.Code == http.StatusForbidden {
			line, _, _ := strings.Cut(string(reply.Body[:min(len(reply.Body), host.MaxErrorBytes)]), "\n")
			answer.Err = errors.New(line)
		}
		return nil
	}

	answer.State = doctor.Serves
	a.fetchReport(ctx, answer)
	return &running
}

// fetchReport adds the report of a serving member to its response, or why there is none. etcd does
// not know the path.
func (a *peerProbe) fetchReport(ctx context.Context, answer *doctor.Answer) {
	report := &doctor.Member{At: answer.URL}
	switch reply, err := a.client.Get(ctx, answer.URL, host.ReportPath); {
	case err != nil:
		answer.NoReport = config.SocketCause(err).Error()
	case reply.Code == http.StatusNotFound:
	case reply.Code == http.StatusForbidden:
		answer.NoReport = "only members may request it at the peer port; run the doctor on a member's host, or with --endpoints and a client certificate"
	case reply.Code != http.StatusOK || json.Unmarshal(reply.Body, report) != nil || report.Raft == nil:
		answer.NoReport = fmt.Sprintf("the response (HTTP status %d) is not a report", reply.Code)
	default:
		answer.Member = report
	}
}

// classifyError sets the state of the response for a failure.
func (a *peerProbe) classifyError(ctx context.Context, answer *doctor.Answer, err error) {
	answer.Err = config.SocketCause(err)
	netErr, isNet := errors.AsType[net.Error](err)

	switch {
	case errors.Is(err, dnssrv.ErrNotFound), errors.Is(err, dnssrv.ErrUnavailable):
		answer.State = doctor.Nowhere
	case errors.Is(err, syscall.ECONNREFUSED):
		answer.State = doctor.Closed
	case isNet && netErr.Timeout():
		answer.State = doctor.Silent
		answer.Err = fmt.Errorf("no response within %s", host.ReportTimeout)
		if a.connects(ctx, answer.URL) {
			answer.State = doctor.Hangs
		}
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		answer.State = doctor.Silent
	case a.usesOtherScheme(ctx, answer.URL):
		answer.State = doctor.Scheme
	case strings.HasPrefix(answer.URL, "https"):
		answer.State = doctor.Distrust
		if a.settings != nil {
			answer.Err = a.settings.Explain(err)
		}
	default:
		answer.State = doctor.Silent
	}
}

func (a *peerProbe) connects(ctx context.Context, peerURL string) bool {
	ctx, cancel := context.WithTimeout(ctx, host.ReportTimeout/3)
	defer cancel()
	return doctor.HostOf(peerURL) != "" && a.host.Probe(ctx, peerURL) == nil
}

// usesOtherScheme reports whether the port speaks plaintext although its URL is https, or TLS although it is http.
func (a *peerProbe) usesOtherScheme(ctx context.Context, peerURL string) bool {
	ctx, cancel := context.WithTimeout(ctx, host.ReportTimeout/3)
	defer cancel()

	if address, secure := strings.CutPrefix(peerURL, "https://"); secure {
		client := a.host.ClientWith(nil)
		defer client.Close()
		reply, err := client.Get(ctx, "http://"+address, "/members")
		return err == nil && reply.Code != http.StatusBadRequest // as a TLS server responds to plaintext
	}

	address, ok := strings.CutPrefix(peerURL, "http://")
	if !ok {
		return false
	}
	conn, err := a.host.Dialer()(ctx, "tcp", address)
	if err != nil {
		return false
	}
	defer conn.Close() //nolint:errcheck // only a greeting was sent

	speaksTLS := false
	// No data goes over this connection. It only shows whether the peer sends a certificate.
	_ = tls.Client(conn, &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(tls.ConnectionState) error { //nolint:gosec // see above
		speaksTLS = true
		return nil
	}}).HandshakeContext(ctx)
	return speaksTLS
}

// Answers implements doctor.Host.
func (p *Prober) Answers(context.Context) []doctor.Answer { return p.survey().answers }

// Members returns the members that reported about themselves at their peer ports.
func (p *Prober) Members(context.Context) []doctor.Member {
	if p.settingsErr != nil {
		return nil
	}
	var out []doctor.Member
	for _, a := range p.survey().answers {
		if a.Member != nil {
			out = append(out, *a.Member)
		}
	}
	return out
}

// Metrics returns the metrics of the member at a peer URL, nil if it returns none.
func (p *Prober) Metrics(ctx context.Context, peerURL string) []byte {
	d := p.dryRun()
	if d.peersErr != nil {
		return nil
	}
	probe, err := d.newPeerProbe(d.peers.Plan)
	if err != nil {
		return nil
	}
	defer probe.client.Close()
	reply, err := probe.client.Get(ctx, peerURL, host.MetricsPath)
	if err != nil || reply.Code != http.StatusOK {
		return nil
	}
	return reply.Body
}
