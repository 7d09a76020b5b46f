package start

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/autopilot/formation"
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
