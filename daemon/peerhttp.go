package daemon

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"
	"slices"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/conclave-kv/conclave/internal/host"
	"github.com/conclave-kv/conclave/internal/version"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// openPaths are those that a host needs to join.
var openPaths = []string{"/members", host.RestorePath, host.StatusPath}

// peerHTTP answers HTTP on the peer port, as etcd's peers do: with the version and the list of
// members. The port's TLS rules have checked the connection, with one exception: a host that is
// not in the member table may use the openPaths, unless its certificate was revoked.
func (d *Daemon) peerHTTP(w http.ResponseWriter, r *http.Request) {
	if refusal := d.security.refusal(); r.TLS != nil && refusal != nil {
		if err := refusal(*r.TLS); err != nil && (!slices.Contains(openPaths, r.URL.Path) || errors.Is(err, certificate.ErrRevoked)) {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
	}
	w.Header().Set(host.ClusterIDHeader, hex(d.host.ID.ClusterID))
	w.Header().Set(host.InstanceHeader, d.host.ID.Instance)
	if incarnation := d.incarnation(); incarnation != "" {
		w.Header().Set(host.IncarnationHeader, incarnation)
	}
	var answer any
	switch r.URL.Path {
	case "/version":
		answer = struct {
			Server   string `json:"etcdserver"`
			Cluster  string `json:"etcdcluster"`
			Storage  string `json:"storage"`
			Conclave string `json:"conclave"`
		}{version.EtcdServer, version.Cluster, version.Storage, version.Conclave}
	case "/members":
		list := d.listMembers()
		if list == nil {
			if d.ranBefore {
				w.Header().Set(host.RetryHeader, "1")
			}
			http.Error(w, d.startingMessage(), http.StatusServiceUnavailable)
			return
		}
		answer = list
	case host.ReportPath:
		m := d.running.Load()
		if m == nil {
			http.Error(w, cmp.Or(d.repairMessage(), "this member is starting"), http.StatusServiceUnavailable)
			return
		}
		answer = d.report(m)
	case host.StatusPath:
		d.answerCandidate(w, r)
		return
	case host.RestorePath:
		answer = d.restoreStatus()
	case host.HistoryPath:
		answer = d.history.Steps()
	case host.MetricsPath:
		promhttp.HandlerFor(d.registry, promhttp.HandlerOpts{}).ServeHTTP(w, r)
		return
	default:
		http.NotFound(w, r)
		return
	}
	if r.Method != http.MethodGet {
		w.Header().Set("Allow", http.MethodGet)
		http.Error(w, "Method Not Allowed", http.StatusMethodNotAllowed)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(answer)
}

// startingMessage tells a host that wants to join why this member cannot list the members yet. It also
// says what to do if there is no cluster to join.
func (d *Daemon) startingMessage() string {
	if d.host.Fresh && d.host.Config.InitialClusterState != ClusterStateExisting && d.table.Load() == nil {
		return "this member is waiting for the other initial members of a new cluster; only if there never was a cluster, start all of them with --initial-cluster-state " + ClusterStateNew
	}
	return "this member is starting"
}

// listMembers returns the members that this one knows, nil if it does not know them yet. While
// it waits with a state that others lack, it lists a name only for itself, as if the others had
// just been added: they may then join without a state.
func (d *Daemon) listMembers() (list []host.ListedMember) {
	if m := d.running.Load(); m != nil {
		for _, e := range m.View().Members.All() {
			list = append(list, host.ListedMember{ID: e.ID, PeerURLs: e.PeerURLs, IsLearner: e.Learner, Name: e.Name, ClientURLs: e.ClientURLs})
		}
		return list
	}
	if !d.founding.Load() {
		return nil
	}
	for _, m := range d.host.ID.Members {
		e := host.ListedMember{ID: m.ID, PeerURLs: m.PeerURLs, IsLearner: slices.Contains(d.host.ID.Learners, m.ID)}
		if m.ID == d.host.ID.MemberID {
			e.Name = d.host.ID.Name
		}
		list = append(list, e)
	}
	return list
}
