package diagnosis

import (
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

func TestCheckPerf_formats(t *testing.T) {
	for format, want := range map[string]string{
		"simple": "FAIL: Throughput too low: 11 writes/s\nPASS: Slowest request took 0.250000s\nPASS: Stddev is 0.000000s\nFAIL\n",
		"json":   `{"passed":false,"slowest_seconds":0.25,"stddev_seconds":0,"writes_per_second":10}` + "\n",
	} {
		var out, notes strings.Builder
		app := cmdline.NewApp(cmdline.Streams{Out: &out, Err: &notes}, []*cli.Command{{Name: "perf", Action: func(c *cli.Context) error {
			return (&check{Session: &session.Session{CLI: c}}).printResults(perfStats{slowest: 0.25}, 10, 150)
		}}})
		if err := app.Run([]string{"conclave", "-w", format, "perf"}); err == nil || out.String() != want {
			t.Errorf("%s: got %q, %v", format, out.String(), err)
		}
	}
}
