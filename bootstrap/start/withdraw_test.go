package start_test

import (
	"testing"

	"github.com/conclave-kv/conclave/bootstrap/formation"
	. "github.com/conclave-kv/conclave/bootstrap/start" //nolint:staticcheck,revive // the table consists of its names
)

// withdrawn returns the evidence of host a after a, b and c have withdrawn from their plan.
func withdrawn() Evidence {
	var plan formation.Plan
	for _, m := range membersABC {
		plan = append(plan, formation.Ticket{Instance: m.Name, Name: m.Name, PeerURLs: m.PeerURLs})
	}
	status := func(i int) formation.Status {
		r, _ := formation.Record{Ticket: plan[i], Consent: plan, Revocable: true}.Apply(formation.Decision{Action: formation.Withdraw})
		return r.Status(len(plan), nil)
	}

	e := emptyHost()
	e.Settings.NeedsConsent = true
	e.Ticket = status(0)
	for i := range e.Peers {
		e.Peers[i].Reach = Responding
		e.Peers[i].Status = status(i + 1)
	}
	return e
}

func TestDecide_afterAWithdrawal(t *testing.T) {
	founder := Answer{Status: formation.Status{Phase: formation.Member, Revocable: true}, Members: membersABC, Founding: true}

	for name, tt := range map[string]struct {
		change   func(*Evidence)
		want     formation.Action
		remedies bool
	}{
		"all have withdrawn":     {func(*Evidence) {}, formation.Release, false},
		"they are to restore":    {func(e *Evidence) { e.Settings.Restore = true }, formation.Release, false},
		"this host only joins":   {func(e *Evidence) { e.Settings.Existing = true }, formation.Wait, true},
		"one is silent":          {func(e *Evidence) { e.Peers[0] = Peer{URL: urlB} }, formation.Wait, true},
		"a founder may withdraw": {func(e *Evidence) { e.Peers[0].Answer = founder }, formation.Wait, true},
		"a cluster runs":         {func(e *Evidence) { e.Peers[0] = servingPeer(urlB, 2, ourCluster) }, formation.Join, true},
	} {
		e := withdrawn()
		tt.change(&e)
		step := Decide(e)
		if step.Action != Wait || step.Formation.Action != tt.want || (len(step.Problem.Remedies) > 0) != tt.remedies {
			t.Errorf("%s: got %+v", name, step)
		}
	}
}
