package doctor

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// fakeHost is a host without faults, except for those in its fields.
type fakeHost struct {
	Takeover // nil: the data directory does not belong to an etcd

	peersErr, probeErr error
	formed, emptied    bool
	answers            []Answer
	keys               Keys
}

func (fakeHost) Settings() error { return nil }
func (h fakeHost) Peers(context.Context) (Peers, error) {
	return Peers{Formed: h.formed, Emptied: h.emptied}, h.peersErr
}
func (fakeHost) Membership(context.Context) (string, error) { return "", nil }
func (fakeHost) Directory(context.Context) error            { return nil }
func (fakeHost) Schemes(context.Context) error              { return nil }
func (fakeHost) Ports(context.Context) []error              { return nil }
func (fakeHost) Hosts(context.Context) []error              { return nil }
func (fakeHost) Files() []File                              { return nil }
func (fakeHost) Spaces() []Space                            { return nil }
func (h fakeHost) Answers(context.Context) []Answer         { return h.answers }
func (h fakeHost) Unasked() error                           { return h.probeErr }
func (h fakeHost) Keys() (Keys, error)                      { return h.keys, nil }
func (fakeHost) TakesOver() bool                            { return false }

func (fakeHost) InheritedVariables(context.Context) ([]string, error) { return nil, nil }

// reports are those of three healthy members, after change.
func reports(change func(all []Member)) []Member {
	all := []Member{member("1", "m1"), member("2", "m2"), member("3", "m3")}
	for i, m := range all {
		m.Raft.Term = 2
		m.Raft.Ready = true
		m.Raft.Cas = &conclavepb.CAReport{}
		all[i].Figures = &conclavepb.MemberFigures{Size: 1 << 20, InUse: 1 << 20, Quota: 1 << 28}
	}
	change(all)
	return all
}

// The doctor passes only if every check that applies has run, and clients can work.
func TestRun_neverPassesUnverified(t *testing.T) {
	broken := errors.New("broken")
	stopped := []Answer{{Name: "m1", Own: true, State: Closed}, {Name: "m2", State: Closed}}

	for name, c := range map[string]struct {
		host    Host
		members []Member
		passes  bool
		want    map[string]string // by check: the state, and a part of the text after a colon
	}{
		"healthy":                {members: reports(func([]Member) {}), passes: true, want: map[string]string{"quota": OK, "evicted-cas": OK, "serving": OK}},
		"etcd":                   {members: []Member{{At: "a"}}, passes: true, want: map[string]string{"leader": Skipped}},
		"before the first start": {host: fakeHost{answers: stopped}, passes: true, want: map[string]string{"service": Skipped, "leader": Skipped}},
		"no peers": {host: fakeHost{peersErr: broken}, want: map[string]string{
			"host-names": Unknown, "ports": Unknown, "schemes": Unknown, "members": Unknown, "shown-certificates": Unknown, "leader": Unknown,
		}},
		"no certificate to ask with":      {host: fakeHost{probeErr: broken}, want: map[string]string{"ports": Unknown, "members": Unknown, "membership": Unknown, "host-names": OK}},
		"only member stopped":             {host: fakeHost{formed: true, answers: stopped[:1]}, want: map[string]string{"service": "failed:not serving", "leader": Unknown}},
		"all members stopped":             {host: fakeHost{formed: true, answers: stopped}, want: map[string]string{"service": "failed:permanently lost", "membership": Unknown, "this-clock": Unknown}},
		"all disks lost":                  {host: fakeHost{emptied: true, answers: stopped}, want: map[string]string{"service": "failed:docs/recovery.md"}},
		"corrupt":                         {members: reports(func(all []Member) { all[2].Raft.Alarms = []string{"CORRUPT of member 3"} }), want: map[string]string{"member-disks": "failed:conclave member readmit 3"}},
		"no membership":                   {members: reports(func(all []Member) { all[0].Raft.Membership = nil })[:1], want: map[string]string{"leader": Unknown}},
		"report refused at the peer port": {host: fakeHost{answers: []Answer{{Name: "m1", State: Serves, NoReport: "denied"}}}, want: map[string]string{"members": "unknown:denied", "leader": Unknown}},
		"report refused":                  {members: []Member{{At: "a", NoReport: "denied"}}, want: map[string]string{"endpoints": "unknown:denied", "leader": Unknown}},
		"one member down": {members: reports(func(all []Member) { all[2] = Member{At: "c", Err: "refused"} }), want: map[string]string{
			"member-disks": "unknown:no report from c", "quota": Unknown, "member-clocks": Unknown, "leader": OK,
		}},
		"only a learner queried": {members: reports(func(all []Member) { all[2].Raft.Membership.Servers[2].Suffrage = roleLearner })[2:], want: map[string]string{
			"member-disks": "unknown:set --endpoints to a voter",
		}},
		"a learner beside voters without levels": {members: reports(func(all []Member) {
			for i := range all {
				all[i].Levels = nil
				all[i].Raft.Membership.Servers[2].Suffrage = roleLearner
			}
			all[2].NoLevels = "rpc not supported for learner"
		}), passes: true, want: map[string]string{"feature-level": Skipped}},
		"no free byte": {members: reports(func(all []Member) { all[1].Raft.Disk.FreeBytes = 0 }), want: map[string]string{"member-disks": "failed:m2 is full"}},
		"quota during a write": {members: reports(func(all []Member) {
			all[1].Raft.Disk = &conclavepb.RaftDisk{StuckSeconds: 0.01}
			all[1].Figures.InUse = 1 << 28
		}), want: map[string]string{"quota": "failed:B quota", "member-disks": OK}},
		"not ready": {members: reports(func(all []Member) { all[1].Raft.Ready = false }), want: map[string]string{"serving": "failed:m2 is not serving"}},
		"expired":   {members: reports(func(all []Member) { all[1].Figures.CertificateEnds = 1 }), want: map[string]string{"certificate-ends": "failed:m2 expired"}},
		"no levels": {members: reports(func(all []Member) {
			for i := range all {
				all[i].Levels = nil
				all[i].NoLevels = "timeout"
			}
		}), want: map[string]string{"feature-level": "unknown:timeout"}},
		"leader without a majority": {members: reports(func(all []Member) { all[0].Raft.Peers = nil })[:1], want: map[string]string{"leader": "failed:only if the disks of a majority are permanently lost"}},
		"eviction":                  {members: reports(func(all []Member) { all[2].Raft.AppliedIndex++; all[2].Raft.Cas.EvictedGeneration = 1 }), want: map[string]string{"evicted-cas": "failed:cert ca retire"}},
		"secret newer than the directory": {
			host: fakeHost{keys: Keys{BuiltIn: true, HasCAs: true, ClusterHasSecret: true, SecretFile: "s"}}, want: map[string]string{"cluster-secret": "unknown:may be newer"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			results := Run(t.Context(), Command, Patient{Host: c.host, Members: func(context.Context) []Member { return c.members }})
			if Passed(results) != c.passes {
				t.Errorf("passed: %v, with %+v", !c.passes, results)
			}

			got := map[string]Result{}
			for _, r := range results {
				got[r.Check] = r
			}
			for check, want := range c.want {
				state, text, _ := strings.Cut(want, ":")
				if r := got[check]; r.State != state || !strings.Contains(r.Note+strings.Join(r.Problems, ""), text) {
					t.Errorf("%s: %+v, want %s", check, r, want)
				}
			}
		})
	}
}
