package follow

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestReporter_caughtUp(t *testing.T) {
	type revisions struct{ source, copy int64 }
	for _, c := range []struct {
		name     string
		interval time.Duration
		polls    []revisions
		want     []int // the polls that print the message
	}{
		{"idle source", pollInterval, []revisions{{100, 100}, {100, 100}}, []int{0}},
		{"writes are always in transit", pollInterval, []revisions{{100, 95}, {200, 195}, {300, 295}}, []int{1}},
		{"backlog shrinks", pollInterval, []revisions{{1000, 100}, {1100, 700}, {1200, 1195}}, []int{2}},
		{"backlog stays", pollInterval, []revisions{{1000, 100}, {1100, 200}, {1200, 300}}, nil},
		{"copy is stuck", pollInterval, []revisions{{100, 99}, {100, 99}}, nil},
		{"copy is a minute behind", time.Minute, []revisions{{1000, 100}, {2000, 1000}}, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var out strings.Builder
				p := reporter{out: &out}

				var got []int
				for i, at := range c.polls {
					out.Reset()
					p.observeSource(at.source)
					p.observeCopy(at.copy)
					p.show()
					if strings.Contains(out.String(), "Caught up") {
						got = append(got, i)
					}
					time.Sleep(c.interval)
				}

				if !slices.Equal(got, c.want) {
					t.Errorf("caught up at polls %v, want %v", got, c.want)
				}
			})
		})
	}
}
