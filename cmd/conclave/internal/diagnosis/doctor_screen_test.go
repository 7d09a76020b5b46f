package diagnosis

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/base/term"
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
		if err := showResults(term.NewScreen(&out, width, false), nil, results); err != nil {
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
		if !strings.HasSuffix(out.String(), command+"\n\nProblems found: 1 failed, 2 unknown, 1 ok\n") {
			t.Errorf("the failure is not last, with its command intact:\n%s", &out)
		}
	}
}
