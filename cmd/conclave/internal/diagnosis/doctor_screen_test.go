package diagnosis

import (
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestShowResults_wraps(t *testing.T) {
	const command = `"conclave member readmit m3 --endpoints https://m1.example.com:2379"`
	long := strings.Repeat("several words ", 12)
	results := []doctor.Result{
		{Check: "leader", State: doctor.Failed, Problems: []string{long + "run " + command}},
		{Check: "quota", State: doctor.Unknown, Note: "no report"},
		{Check: "memory", State: doctor.Unknown, Note: "no report"},
		{Check: "shown-certificates", State: doctor.OK, Note: long + "\nsecond line"},
	}

	for _, width := range []int{80, 100} {
		var out strings.Builder
		if err := (doctorScreen{results: results, verbose: true}).show(term.NewScreen(&out, width, false)); err != nil {
			t.Fatal(err)
		}

		for line := range strings.SplitSeq(out.String(), "\n") {
			if len(line) > width {
				t.Errorf("longer than %d columns: %s", width, line)
			}
		}
		if !strings.Contains(out.String(), "unknown  quota, memory\n  - no report\n") {
			t.Errorf("checks with the same reason are not merged:\n%s", &out)
		}
		if !strings.Contains(out.String(), command+"\n") {
			t.Errorf("the command is not intact:\n%s", &out)
		}
		if !strings.HasSuffix(out.String(), "\n\nProblems found: 1 failed, 2 unknown, 1 ok\n") {
			t.Errorf("the summary is not last:\n%s", &out)
		}
	}
}

func screenOf(t *testing.T, results ...doctor.Result) string {
	t.Helper()
	return render(t, doctorScreen{results: results})
}

func render(t *testing.T, s doctorScreen) string {
	t.Helper()
	var out strings.Builder
	testkit.Must(t, s.show(term.NewScreen(&out, 80, false)))
	return out.String()
}

// wantFirst fails unless the first three lines contain the parts in their order.
func wantFirst(t *testing.T, screen string, parts ...string) {
	t.Helper()
	lines := strings.Split(screen, "\n")
	wantInOrder(t, strings.Join(strings.Fields(strings.Join(lines[:min(3, len(lines))], " ")), " "), parts...)
}

func TestShowResults_onlyWhatNeedsAttention(t *testing.T) {
	noted := doctor.Result{Check: "set-aside", State: doctor.OK}
	noted.Add(health.FileSetAside.Text("db.damaged was left"))
	s := doctorScreen{waiting: "waiting for m2", results: []doctor.Result{
		{Check: "peers", State: doctor.OK, Note: "3 members"},
		passwordsUnchecked(doctor.Skipped, withoutAuthentication),
		{Check: "quota", State: doctor.OK, Note: "1% used\nskipped m3 (not started)"},
		passwordsUnchecked(doctor.Skipped, "it requires root"),
		noted,
	}}

	const want = `This host is waiting for m2.

note     quota
  - skipped m3 (not started)

note     set-aside
  - db.damaged was left

skipped  empty-passwords
  - not checked: it requires root

No check failed, but this host is waiting: 2 note, 1 skipped
Not shown: 1 skipped, 1 ok (use --verbose)
`
	if got := render(t, s); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}

	s.verbose = true
	wantInOrder(t, render(t, s), "set-aside", "3 members\n", withoutAuthentication, ": 2 note, 2 skipped, 1 ok\n")
}

func TestShowResults_eachCheckOnce(t *testing.T) {
	warned := func(check, state, note string) doctor.Result {
		warning := health.Condition{Severity: health.Warning, Message: "about " + state}
		return doctor.Result{Check: check, State: state, Note: note, Conditions: []health.Condition{warning}}
	}

	screen := screenOf(t,
		warned("notices", doctor.OK, "a remark\nabout ok"),
		warned("zones", doctor.Skipped, "no zone is set"),
		doctor.Result{Check: "quota", State: doctor.Unknown, Note: "no report"},
		warned("memory", doctor.Unknown, "no report"),
	)

	const want = `unknown  quota
  - no report

unknown  memory
  - no report
  - warning: about unknown

warning  notices
  - about ok
  - note: a remark

warning  zones
  - about skipped
  - note: no zone is set

Some checks could not run: 2 unknown, 2 warning
`
	if screen != want {
		t.Errorf("got:\n%s\nwant:\n%s", screen, want)
	}
}

func TestShowResults_causesFirst(t *testing.T) {
	var results []doctor.Result
	for _, c := range doctor.All() {
		if !slices.Contains(causalOrder, c.Group) {
			t.Errorf("causalOrder lacks the group %q", c.Group)
		}

		r := doctor.Result{Check: c.Name, Group: c.Group, State: doctor.Failed, Problems: []string{"broken"}}
		if c.Name == "membership" {
			r = doctor.Result{Check: c.Name, Group: c.Group, State: doctor.Unknown, Note: "not checked"}
		}
		results = append(results, r)
	}

	wantInOrder(t, screenOf(t, results...),
		" settings\n", " this-clock\n", " certificate-files\n", " free-space\n", " both-ways\n",
		" leader\n", " last-snapshot\n", " clients\n", " membership\n")
}
