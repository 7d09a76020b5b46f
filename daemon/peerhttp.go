package daemon

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/conclave-kv/conclave/api/loadhistory"
	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/host/takeover"
	"github.com/conclave-kv/conclave/internal/base/version"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// preJoinPaths are the paths that a host may request before it is a member.
var preJoinPaths = []string{"/members", host.RestorePath, host.RestoreAccessPath, host.StatusPath, host.TakeoverPath}

// A reporter answers questions about this member on the peer port, and asks the other members.
type reporter struct {
	*attempt
	consent formation.Status // this member's part in forming the cluster
	history loadhistory.Recorder
}

// peerHTTP answers HTTP on the peer port, as etcd's peers do: with the version and the list of
// members. The port's TLS rules have checked the connection, with one exception: a host that is
// not in the member table may use the preJoinPaths, unless its certificate was revoked.
func (rep *reporter) peerHTTP(w http.ResponseWriter, r *http.Request) {
	if checkPeer := rep.security.peerVerifier(); r.TLS != nil && checkPeer != nil {
		if err := checkPeer(*r.TLS); err != nil && (!slices.Contains(preJoinPaths, r.URL.Path) || errors.Is(err, certificate.ErrRevoked)) {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
	}

	w.Header().Set(host.ClusterIDHeader, hex(rep.host.ID.ClusterID))
	w.Header().Set(host.InstanceHeader, rep.host.ID.Instance)
	if incarnation := rep.incarnation(); incarnation != "" {
		w.Header().Set(host.IncarnationHeader, incarnation)
	}

	var body any
	switch r.URL.Path {
	case "/version":
		body = struct {
			Server   string `json:"etcdserver"`
			Cluster  string `json:"etcdcluster"`
			Storage  string `json:"storage"`
			Conclave string `json:"conclave"`
		}{version.EtcdServer, version.Cluster, version.Storage, version.Conclave}
	case "/members":
		list := rep.listMembers()
		if list == nil {
			if rep.ranBefore {
				w.Header().Set(host.RetryHeader, "1")
			}
			http.Error(w, rep.startingMessage(), http.StatusServiceUnavailable)
			return
		}
		body = list
	case host.ReportPath:
		m := rep.running.Load()
		if m == nil {
			http.Error(w, cmp.Or(rep.repairer.repairMessage(), "this member is starting"), http.StatusServiceUnavailable)
			return
		}
		body = rep.report(m)
	case host.StatusPath:
		rep.handleHostStatus(w, r)
		return
	case host.RestorePath:
		body = rep.restorer.restoreStatus()
	case host.RestoreAccessPath:
		rep.restorer.serveAccess(w, r)
		return
	case host.TakeoverPath:
		body = rep.takeoverReport()
	case host.HistoryPath:
		body = rep.history.Steps()
	case host.MetricsPath:
		promhttp.HandlerFor(rep.registry, promhttp.HandlerOpts{}).ServeHTTP(w, r)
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
	_ = json.NewEncoder(w).Encode(body)
}

// takeoverReport describes this member to one that still has etcd's data directory.
func (rep *reporter) takeoverReport() takeover.Report {
	r := rep.host.Recorded().TakeoverReport()
	if rep.isReady() && rep.leader() != 0 {
		r.Serving = true
		r.Members = nil
		for _, m := range rep.listMembers() {
			r.Members = append(r.Members, takeover.Member{ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs, Learner: m.IsLearner})
		}
	}
	return r
}

// startingMessage tells a host that wants to join why this member cannot list the members yet. It also
// says what to do if there is no cluster to join.
func (rep *reporter) startingMessage() string {
	if rep.host.Fresh && rep.host.Config.InitialClusterState != ClusterStateExisting && rep.openedMachine.Load() == nil {
		return "this member is waiting for the other initial members of a new cluster; only if there never was a cluster, start all of them with --initial-cluster-state " + ClusterStateNew
	}
	return "this member is starting"
}

// listMembers returns the members that this one knows, or nil if it does not know them yet. While a member
// with a restored or converted database waits for the other initial members, it lists them without names, as
// if they had just been added. They can then join with empty data directories.
func (rep *reporter) listMembers() (list []host.ListedMember) {
	if m := rep.running.Load(); m != nil {
		for _, e := range m.View().Members.All() {
			list = append(list, host.ListedMember{ID: e.ID, PeerURLs: e.PeerURLs, IsLearner: e.Learner, Name: e.Name, ClientURLs: e.ClientURLs})
		}
		if list == nil && rep.step.Action == start.Form {
			// The first leader may fail before it commits the members. A late founder must then be able to start.
			return rep.plannedMembers()
		}
		return list
	}

	if !rep.gate.founding.Load() {
		return nil
	}
	return rep.plannedMembers()
}

// plannedMembers returns the members with which this one has started.
func (rep *reporter) plannedMembers() (list []host.ListedMember) {
	for _, m := range rep.host.ID.Members {
		e := host.ListedMember{ID: m.ID, PeerURLs: m.PeerURLs, IsLearner: slices.Contains(rep.host.ID.Learners, m.ID)}
		if m.ID == rep.host.ID.MemberID {
			e.Name = rep.host.ID.Name
		}
		list = append(list, e)
	}
	return list
}

// successorHeader names the clusters that this one was recovered from. Refusals have it too: a former
// member must learn that it has to exit even if it was evicted, or its CA was retired.
func successorHeader(id datadir.Identity) http.Header {
	if id.Recovered == nil || len(id.Recovered.Clusters) == 0 {
		return nil
	}
	var ids []string
	for _, c := range id.Recovered.Clusters {
		ids = append(ids, hex(c))
	}
	return http.Header{host.RecoveredFromHeader: {strings.Join(ids, ",")}, host.RecoveredAtHeader: {id.Recovered.At}}
}
