package host

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/takeover"
)

// exchangeCredentialsAge is how long an exchange uses its certificates. Those from the cluster secret expire.
const exchangeCredentialsAge = time.Minute

// An exchange serves this member's takeover.Report on the peer port, and requests those of the others. Reports
// have no keys or values. Databases travel only in the sessions of converted members.
type exchange struct {
	h *Host
	o TakeOverOptions

	report  atomic.Pointer[takeover.Report]
	ownURLs []string
	peers   map[string]uint64 // the member at each URL; 0 if only --initial-cluster has the URL

	client      *Client
	server      atomic.Pointer[tls.Config]
	loadedAt    time.Time
	stopServing func() // nil if the port is not open
}

func (x *exchange) publish(self takeover.Report) { x.report.Store(&self) }

// open begins to report, unless there is no other voter.
func (x *exchange) open(ctx context.Context, self takeover.Report) error {
	self.Intent = takeover.Wait
	x.publish(self)

	listed, _ := takeover.Find(self.Members, self.ID)
	x.ownURLs = x.h.UserConfig.AdvertisePeerURLs.Strings()
	x.peers = map[string]uint64{}
	if len(x.ownURLs) == 0 {
		x.ownURLs = listed.PeerURLs
	}
	x.addPeers(self.Members)
	if !slices.ContainsFunc(self.Members, func(m takeover.Member) bool { return m.ID != self.ID && !m.Learner }) {
		return nil
	}

	initialPeers, _ := bootstrap.ParseRunningCluster(x.h.UserConfig.InitialCluster) // members may have moved; the start warns of an invalid list
	for _, p := range initialPeers {
		x.addPeers([]takeover.Member{{PeerURLs: p.PeerURLs}})
	}

	if err := x.loadCredentials(); err != nil {
		return err
	}
	return x.listen(ctx)
}

func (x *exchange) listen(ctx context.Context) error {
	urls := x.h.UserConfig.ListenPeerURLs
	if len(urls) == 0 {
		advertised, err := config.ParseURLs(strings.Join(x.ownURLs, ","))
		if err != nil {
			return fmt.Errorf("--initial-advertise-peer-urls: %w", err)
		}
		urls = config.PeerListenURLs(x.h.Config, advertised, config.LocalNetwork())
	}

	listeners, err := x.o.Listen(ctx, urls)
	if err != nil {
		return err
	}

	var settings func() *tls.Config
	if _, secure := config.FirstSecure(urls); secure {
		settings = x.server.Load
	}
	x.stopServing = ServePeers(listeners, settings, x)
	return nil
}

func (x *exchange) close() {
	if x.stopServing != nil {
		x.stopServing()
	}
	if x.client != nil {
		x.client.Close()
	}
}

// loadCredentials loads the certificates unless they are recent.
func (x *exchange) loadCredentials() error {
	if time.Since(x.loadedAt) < exchangeCredentialsAge {
		return nil
	}
	// Peers refuse an admission certificate with the ID of a member that has started.
	settings, err := x.h.PeerTLS(bootstrap.Plan{Self: ^x.report.Load().ID, PeerURLs: x.ownURLs})
	if err != nil {
		return err
	}
	if settings != nil {
		x.server.Store(settings.PeerServer())
	}
	if x.client != nil {
		x.client.Close()
	}
	x.client = x.h.ClientWith(QueryTLS(settings))
	x.loadedAt = time.Now()
	return nil
}

// ServeHTTP implements http.Handler.
func (x *exchange) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != TakeoverPath {
		http.Error(w, start.TakingOverText, http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(x.report.Load()) // the peer asks again
}

// addPeers adds the URLs of other members.
func (x *exchange) addPeers(members []takeover.Member) {
	for _, m := range members {
		for _, u := range m.PeerURLs {
			isPeer := m.ID != x.report.Load().ID && !slices.Contains(x.ownURLs, u)
			if isPeer && x.peers[u] == 0 {
				x.peers[u] = m.ID
			}
		}
	}
}

// survey asks all other members once. running describes those that run etcd, or that may. sawEtcd says that the
// previous round has found one.
func (x *exchange) survey(ctx context.Context, sawEtcd bool) (reports []takeover.Report, running string) {
	urls := slices.Sorted(maps.Keys(x.peers))
	found := make([]takeover.Report, len(urls))
	etcds := make([]string, len(urls))
	var requests sync.WaitGroup
	for i, u := range urls {
		requests.Go(func() { found[i], etcds[i] = x.fetchReport(ctx, u, sawEtcd) })
	}
	requests.Wait()

	self := x.report.Load()
	counted := map[uint64]bool{0: true, self.ID: true}
	for _, r := range found {
		if r.Cluster == self.Cluster && !counted[r.ID] {
			counted[r.ID] = true
			reports = append(reports, r)
			x.addPeers(r.Members) // this member may have missed a membership change
		}
	}
	return reports, strings.Join(slices.DeleteFunc(etcds, func(text string) bool { return text == "" }), ", ")
}

// fetchReport returns the report from a URL, which is zero if there is none, or says why etcd may be running there. A
// port that connects but does not respond may be a proxy for a stopped member, so it counts only after etcd was seen.
func (x *exchange) fetchReport(ctx context.Context, u string, sawEtcd bool) (report takeover.Report, etcd string) {
	var none takeover.Report
	ok := x.client.getJSON(ctx, u, TakeoverPath, &report)
	cluster := x.report.Load().Cluster
	if ok && report.Cluster == cluster {
		return report, ""
	}

	if x.peers[u] == 0 {
		return none, ""
	}
	switch p := x.client.Query(ctx, u, Request{}); {
	case p.Reach == start.TLSRejected:
		return none, fmt.Sprintf("%s may run etcd, but the certificates do not match (%s)", u, p.Failure)
	case p.Reach == start.Unresponsive && sawEtcd:
		return none, u + " is open, but does not respond"
	case p.Reach != start.Responding:
	case p.Phase != formation.Member: // a host without data
		return takeover.Report{Cluster: cluster, ID: x.peers[u]}, ""
	case slices.Contains(p.Recovered.From, cluster):
		return takeover.Report{Cluster: cluster, ID: x.peers[u], Successor: true}, ""
	case p.Directory == "" && !x.client.runsConclave(ctx, u):
		return none, u + " runs etcd"
	}
	return none, ""
}

// getJSON requests a path, and reports whether it could decode the response into v.
func (c *Client) getJSON(ctx context.Context, peerURL, path string, v any) bool {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	reply, err := c.Get(ctx, peerURL, path)
	return err == nil && reply.Code == http.StatusOK && json.Unmarshal(reply.Body, v) == nil
}

func (c *Client) runsConclave(ctx context.Context, peerURL string) bool {
	reply, err := c.Get(ctx, peerURL, "/version")
	if err != nil {
		return false
	}
	// A member of conclave may refuse /version to a host that it does not know yet.
	if reply.Code == http.StatusForbidden {
		return true
	}
	var version struct{ Conclave string }
	return json.Unmarshal(reply.Body, &version) == nil && version.Conclave != ""
}
