package doctor

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
)

// conditionsFor returns the conditions of doctor and status in a situation.
func conditionsFor(t *testing.T, change scenario) []health.Condition {
	t.Helper()
	results, status := runScenario(t, change)
	all := reasonsOf(status)
	for _, r := range results {
		if len(r.Conditions) < len(r.Problems) {
			t.Errorf("%s has problems without a condition: %q", r.Check, r.Problems)
		}
		all = append(all, r.Conditions...)
	}
	return all
}

func reasonsOf(status *conclavepb.ClusterStatus) (all []health.Condition) {
	for _, r := range status.GetReasons() {
		all = append(all, health.FromProto(r.GetCondition()))
	}
	return all
}

// coveredElsewhere returns the codes that tests pass to testhealth.Provoked.
func coveredElsewhere(t *testing.T) map[problem.Code]bool {
	t.Helper()
	call := regexp.MustCompile(`(?m)^\s*testhealth\.Provoked\(t, "([^"]+)"`)
	codes := map[problem.Code]bool{}

	root := os.DirFS("..")
	testkit.Must(t, fs.WalkDir(root, ".", func(path string, d fs.DirEntry, err error) error {
		hidden := path != "." && strings.HasPrefix(path, ".")
		switch {
		case err != nil:
			return err
		case d.IsDir() && (hidden || path == "bin"):
			return fs.SkipDir
		case !strings.HasSuffix(path, "_test.go"):
			return nil
		}

		source, err := fs.ReadFile(root, path)
		for _, match := range call.FindAllSubmatch(source, -1) {
			codes[problem.Code(match[1])] = true
		}
		return err
	}))
	return codes
}

func TestConditions_allAreProvoked(t *testing.T) {
	provoked := coveredElsewhere(t)
	for _, change := range scenarios {
		for _, c := range conditionsFor(t, change) {
			testhealth.Provoked(t, c.Code, c)
			if !strings.HasSuffix(c.Message, "about "+string(c.Code)) { // a notice that the situation made up
				provoked[c.Code] = true
			}
		}
	}

	for _, k := range health.Kinds() {
		if !provoked[k.Code] {
			t.Errorf("no test provokes %s: add a situation, or call testhealth.Provoked", k.Code)
		}
	}
}

// etcdFixture is a scene before a takeover.
type etcdFixture struct{ *fixture }

func (etcdFixture) TakesOver() bool { return true }

func TestConditions_outsideOfSituations(t *testing.T) {
	testhealth.Provoked(t, "no-report", reasonsOf(Unobserved("refused"))...)
	testhealth.Provoked(t, "setting-ignored", IgnoredSettings([]string{"ETCD_NAME is ignored"}, nil).Conditions...)

	incomplete := health.RestoreIncomplete.Text("left out of a restore")
	testhealth.Provoked(t, "restore-incomplete", findingFromError(health.MembershipMismatch, incomplete, "").Conditions...)

	removed := health.HostRemoved.New(health.Args{"cluster": "1"})
	testhealth.Provoked(t, "host-removed", findingFromError(health.MembershipMismatch, removed, "").Conditions...)

	s := newFixture()
	s.peer.State = Closed
	testhealth.Provoked(t, "etcd-peer-stopped", unreachableMembers(t.Context(), etcdFixture{fixture: s}).Conditions...)

	s.peer.NeverStarted = true
	testhealth.Provoked(t, "peer-never-started", unreachableMembers(t.Context(), s).Conditions...)

	s.space.Path = t.TempDir()
	testkit.Must(t, os.Mkdir(filepath.Join(s.space.Path, "member.etcd"), 0o700))
	testhealth.Provoked(t, "file-set-aside", setAside(t.Context(), s).Conditions...)
}

func TestConditions_silenceStopsNoMember(t *testing.T) {
	harmful := regexp.MustCompile(`(?i)\b(restart|stop|kill|remove|evict|reset|run "conclave recover)\b`)
	for _, state := range []State{Closed, Silent, Hangs} {
		for _, members := range [][]int{{3}, {2, 3}, {1, 2, 3}} {
			advice := fmt.Sprint(conditionsFor(t, down(state, members...)))
			if harmful.MatchString(advice) || !strings.Contains(advice, "check this host's network") {
				t.Errorf("members %v in state %d: %s", members, state, advice)
			}
		}
	}
}

// The severity alone decides the outcome, also for a condition that only a newer member knows.
func TestConditions_severities(t *testing.T) {
	for severity, want := range map[health.Severity]struct {
		passes bool
		health string
	}{
		health.Note:        {true, Healthy},
		health.Warning:     {true, Healthy},
		health.Failure:     {false, Healthy},
		health.Unknown:     {false, Unknown},
		health.Degraded:    {false, Degraded},
		health.Unavailable: {false, Unavailable},
	} {
		c := health.Condition{Code: "later", Severity: severity, Message: "planted"}
		results, status := runScenario(t, func(s *fixture) { s.m2.Notices = []*conclavepb.Notice{c.Notice()} })

		shown := strings.Contains(status.String(), "m2: planted")
		if Passed(results) != want.passes || status.GetHealth() != want.health || !shown {
			t.Errorf("%s: doctor passes: %t; status: %v", severity, Passed(results), status)
		}
	}
}
