package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
)

func TestSlowDisk_changesNoExitCode(t *testing.T) {
	for _, stuck := range []float64{0, 1.4} {
		slow := func(s *fixture) {
			s.m2.Notices = append(s.m2.Notices, health.DiskSlow.New(health.Args{"seconds": 1.5}).Notice())
			s.m2.Disk.StuckSeconds = stuck
		}

		testhealth.Provoked(t, "disk-slow", conditionsFor(t, slow)...)
		if results, status := runScenario(t, slow); !Passed(results) || status.GetHealth() != Healthy {
			t.Errorf("%v s into a sync: %v", stuck, status)
		}
	}
}

func TestFullDisk_adviceDependsOnTheOtherVoters(t *testing.T) {
	const start = "start or reconnect"
	full := both(withAlarm("NOSPACE of member 2"), func(s *fixture) { s.m2.Disk.FreeBytes = 1 })

	for name, tc := range map[string]struct {
		change scenario
		text   string
		want   bool
	}{
		"one down":           {down(Closed, 3), start + " m3", true},
		"two full, one down": {both(down(Closed, 3), func(s *fixture) { s.m1.Disk.FreeBytes = 1 }), start, false},
		"none down":          {func(*fixture) {}, start, false},
		"zones":              {inZones("a", "b", "c"), "survives", false},
	} {
		results, status := runScenario(t, both(full, tc.change))
		for _, text := range []string{fmt.Sprint(results), status.String()} {
			if strings.Contains(text, tc.text) != tc.want {
				t.Errorf("%s: contains %q should be %t: %s", name, tc.text, tc.want, text)
			}
		}
	}
}
