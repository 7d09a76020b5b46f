package start

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/bootstrap/formation"
)

func TestForming_advice(t *testing.T) {
	planned := formation.Ticket{Instance: "old", Name: "m2", PeerURLs: []string{"https://b:2380"}}
	other := formation.Status{Ticket: planned, Phase: formation.Blank, Size: 3}
	other.Instance = "new"
	for want, e := range map[string]Evidence{
		"start the other hosts": {Ticket: formation.Status{Size: 3}},
		"as --cluster-size":     {Ticket: formation.Status{Size: 3}, Settings: Settings{Restore: true}},
		"m2 was reset":          {Ticket: formation.Status{Size: 3, Consented: true, Plan: formation.Plan{planned}}},
	} {
		got := e.formationProblem(formation.Decision{}, formation.View{Hosts: []formation.Status{other}}).Error()
		if !strings.Contains(got, want) || strings.Contains(got, "--cluster-size") != e.Settings.Restore {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestForming_failedAuthenticationIsTheCause(t *testing.T) {
	const a, b, c = "https://a:2380", "https://b:2380", "https://c:2380"
	foreign := func(url string) Peer {
		return Peer{URL: url, Reach: TLSRejected, Foreign: true, Failure: "another trust domain: use the same secret"}
	}
	silent := Peer{URL: b, Reach: Unresponsive, Failure: "timeout"}
	const checkSecret = "; check that this host has its current cluster secret or a trusted certificate: a rotation or an eviction invalidates the old secret"

	for want, peers := range map[string][]Peer{
		"authentication failed with " + b + " (and with " + c + "): another trust domain: use the same secret": {foreign(b), foreign(c)},
		"authentication failed with " + c + ": another trust domain: use the same secret":                      {silent, foreign(c)},
		"authentication failed with " + b + ": bad certificate" + checkSecret:                                  {{URL: b, Reach: TLSRejected, Failure: "bad certificate"}},
		"a cluster may exist at " + b + " (timeout)" + checkSecret:                                             {silent},
	} {
		for _, joins := range []bool{false, true} {
			step := Decide(Evidence{
				Settings:  Settings{Name: "a", PeerURLs: []string{a}, NeedsConsent: true, Existing: joins},
				Discovery: Discovery{URLs: []string{a, b, c}},
				Ticket:    formation.Status{Phase: formation.Blank, Size: 3},
				Peers:     peers,
			})
			if got := step.Problem.Error(); step.Action != Wait || got != want {
				t.Errorf("joins = %t: action %d with %q, want a wait with %q", joins, step.Action, got, want)
			}
		}
	}
}

// A ticket that may have started a member cannot be withdrawn, so all hosts must start over.
func TestForming_restoreRepeatedTooLate(t *testing.T) {
	first := formation.Ticket{Instance: "a", Name: "m1", PeerURLs: []string{"https://a:2380"}}
	second := formation.Ticket{Instance: "b", Name: "m2", PeerURLs: []string{"https://b:2380"}}
	waiting := formation.Status{Ticket: first, Phase: formation.Blank, Size: 2, Consented: true, Plan: formation.Plan{first, second}}
	unchanged := formation.Status{Ticket: second, Phase: formation.Blank, Size: 2}
	repeated := unchanged
	repeated.Instance = "new"

	advises := func(self, other formation.Status) bool {
		e := Evidence{Ticket: self, Settings: Settings{Restore: true, Request: &Request{}}}
		p := e.formationProblem(formation.Decision{}, formation.View{Hosts: []formation.Status{other}})
		return strings.Contains(p.Error(), "repeated on only some hosts, stop all hosts")
	}
	if !advises(waiting, repeated) || !advises(repeated, waiting) {
		t.Error("a host does not say how to continue")
	}
	if advises(waiting, unchanged) || advises(unchanged, waiting) {
		t.Error("a host advises to start over, although the plan is intact")
	}
}
