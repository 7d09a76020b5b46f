package start_test

import (
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/formation"
	. "github.com/conclave-kv/conclave/bootstrap/start" //nolint:staticcheck,revive // the table consists of its names
)

const week = 7 * 24 * time.Hour

// withTraces is emptyHost with an old secret, and with backups at its destination.
func withTraces() Evidence {
	e := emptyHost()
	e.Traces = Traces{SecretAge: 6 * week, Backup: "conclave-1.db"}
	return e
}

// unmounted is a former member without data, whose peers respond and have none either.
func unmounted() Evidence {
	e := emptyHost()
	e.Record = &Record{Cluster: ourCluster, Peers: membersABC[1:], Empty: true}
	e.Peers[0].Reach = Responding
	e.Peers[1].Reach = Responding
	return e
}

// failedFirstStart returns the host record of a founder that has never seen a leader.
func failedFirstStart() *Record {
	return &Record{Cluster: Cluster{ClusterID: ourCluster.ClusterID}, Empty: true}
}

var traceDecisions = []decisionCase{
	{"a record, and all hosts are empty", unmounted, func(*Evidence) {}, Wait, EarlierCluster, RestoreBackup},
	{"a record with an explicit new", unmounted, func(e *Evidence) { e.Settings.AnySecretAge = true }, Wait, EarlierCluster, ForgetCluster},
	{"a record that is newer than the permission", unmounted, func(e *Evidence) { e.Traces.Forgotten = true }, Wait, EarlierCluster, FixSettings},
	{"a record of a host that does not object yet", unmounted, func(e *Evidence) {
		e.Peers[0].Record = e.Record
		e.Record = nil
	}, Wait, EarlierCluster, ForgetCluster},
	{"a record of a failed first start", unmounted, func(e *Evidence) { e.Record = failedFirstStart() }, Form, "", 0},
	{"a record of data that has had no leader yet", unmounted, func(e *Evidence) {
		e.Record = failedFirstStart()
		e.Record.Empty = false
	}, Wait, EarlierCluster, RestoreBackup},
	{"a record and a restore", unmounted, func(e *Evidence) { e.Settings.Restore = true }, Restore, "", 0},
	{"a record and a takeover", unmounted, func(e *Evidence) { e.Dir.Content = Etcd }, TakeOver, "", 0},
	{"a secret of almost seven days", emptyHost, func(e *Evidence) { e.Traces.SecretAge = week - time.Second }, Form, "", 0},
	{"a clock that is behind", emptyHost, func(e *Evidence) { e.Traces.SecretAge = -52 * week }, Form, "", 0},
	{"a secret of seven days", emptyHost, func(e *Evidence) { e.Traces.SecretAge = week }, Wait, EarlierCluster, ForgetCluster},
	{"an old secret with auto", emptyHost, func(e *Evidence) {
		e.Traces.SecretAge = week
		e.Settings.Auto = true
	}, Wait, EarlierCluster, SeparateCluster},
	{"an old secret with an explicit new", emptyHost, func(e *Evidence) {
		e.Traces.SecretAge = week
		e.Settings.AnySecretAge = true
	}, Form, "", 0},
	{"backups with an explicit new", withTraces, func(e *Evidence) { e.Settings.AnySecretAge = true }, Wait, EarlierCluster, RestoreBackup},
	{"traces of a forgotten cluster", withTraces, func(e *Evidence) { e.Traces.Forgotten = true }, Form, "", 0},
	{"traces and a restore", withTraces, func(e *Evidence) {
		e.Settings.Restore = true
		e.Settings.RestoreMajority = true
	}, Restore, "", 0},
	{"traces and a takeover", withTraces, func(e *Evidence) { e.Dir.Content = Etcd }, TakeOver, "", 0},
	{"traces and a late founder", withTraces, func(e *Evidence) {
		e.Discovery.Plan = bootstrap.Plan{ClusterID: ourCluster.ClusterID, Self: 1}
		e.Peers[0] = withListedMember(servingPeer(urlB, 2, ourCluster), bootstrap.Member{ID: 1})
	}, Form, "", 0},
	{"traces after this host's consent", withTraces, func(e *Evidence) {
		e.Settings.NeedsConsent = true
		e.Ticket = consentOf(ticketA)
		e.Peers[0] = Peer{URL: urlB, Reach: Responding, Answer: Answer{Status: consentOf(ticketB)}}
	}, Form, "", 0},
	{"traces after another founder's consent", withTraces, func(e *Evidence) {
		e.Settings.NeedsConsent = true
		e.Ticket = formation.Status{Ticket: ticketA, Phase: formation.Blank, Size: 2}
		e.Peers = []Peer{{URL: urlB, Reach: Responding, Answer: Answer{Status: consentOf(ticketB)}}}
	}, Wait, Forming, 0},
	{"traces on another host", emptyHost, func(e *Evidence) {
		e.Peers[0] = Peer{URL: urlB, Reach: Responding, Answer: Answer{Objection: "backups"}}
	}, Wait, EarlierCluster, FixSettings},
}

var (
	ticketA = formation.Ticket{Instance: "a", Name: "a", PeerURLs: []string{urlA}}
	ticketB = formation.Ticket{Instance: "b", Name: "b", PeerURLs: []string{urlB}}
)

// consentOf returns the status of a host that has consented to a cluster of a and b.
func consentOf(t formation.Ticket) formation.Status {
	return formation.Status{Ticket: t, Phase: formation.Blank, Size: 2, Consented: true, Plan: formation.Plan{ticketA, ticketB}}
}

// A secret that a rotation has replaced is old too. Its cluster is running, and must not be restored or forgotten.
func TestTraces_failedAuthenticationIsReported(t *testing.T) {
	e := withTraces()
	e.Peers[0] = Peer{URL: urlB, Reach: TLSRejected, Failure: "bad certificate"}

	got := Decide(e).Problem.Error()
	if !strings.Contains(got, "authentication failed with "+urlB) || strings.Contains(got, "conclave res") {
		t.Errorf("got %q, want the failure, and neither a reset nor a restore", got)
	}
}

func TestNeedsTraces_onlyForAnEmptyCluster(t *testing.T) {
	if !emptyHost().NeedsTraces() {
		t.Error("a founder does not look for traces")
	}

	joining := emptyHost()
	joining.Peers[0] = servingPeer(urlB, 2, ourCluster)
	if joining.NeedsTraces() {
		t.Error("a host that has found its cluster looks for traces")
	}
}

// A command without the member's flags would reset another directory, and the host would keep waiting.
func TestTraces_resetFindsThisHost(t *testing.T) {
	e := withTraces()
	e.Settings.MemberFlags = func([]string) []string { return []string{"--data-dir", "/data"} }

	const want = "conclave reset --forget-cluster --keep-data --yes --data-dir /data"
	if got := Decide(e).Problem.Error(); !strings.Contains(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
