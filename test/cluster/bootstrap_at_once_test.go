//go:build interop

package cluster_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

var starts = flag.Int("starts", 1, "how often TestForming_atOnce starts a cluster of each size")

// actionRequiredPattern matches log messages that tell the operator to take action.
var actionRequiredPattern = regexp.MustCompile(`(?i)\bconclave (member|snapshot|cert|alarm|debug)|\b(remove|restore|replace|give|start|run) (it|them|the|a|an|another|with)\b`)

// Members started simultaneously on empty directories form a cluster without any warning that calls for action.
// Each eventually records the data directories of the others.
func TestForming_atOnce(t *testing.T) {
	t.Parallel()
	for _, size := range []int{3, 5, 7} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			for round := range *starts {
				g := newGroup(t, size, false)
				g.Launch()
				g.AwaitReady()

				for _, m := range g.Members {
					testkit.UntilNoError(t, serveTimeout, m.Name+" to know the directories of all", func() error { return checkFirstStartsRecorded(m, size) })
				}
				for _, m := range g.Members {
					for _, line := range warningsOf(m) {
						if actionRequiredPattern.MatchString(line) {
							t.Errorf("round %d, %s: %s", round, m.Name, line)
						}
					}
				}

				stopAll(g)
				if t.Failed() {
					return
				}
				if err := os.RemoveAll(g.Dir); err != nil { // each log takes 64 MB of disk
					t.Fatal(err)
				}
			}
		})
	}
}

// checkFirstStartsRecorded returns an error unless the member has recorded the first start of n members.
func checkFirstStartsRecorded(m *member, n int) error {
	raw, err := os.ReadFile(filepath.Join(m.DataDir, "member", "claims.json"))
	if err != nil {
		return err
	}
	var known map[string]string
	if err := json.Unmarshal(raw, &known); err != nil {
		return err
	}
	if len(known) != n {
		return fmt.Errorf("recorded %d of %d members", len(known), n)
	}
	return nil
}

// warningsOf returns the messages that a member has logged above info level.
func warningsOf(m *member) (texts []string) {
	for line := range strings.Lines(m.Proc.Output()) {
		var entry struct{ Level, Msg, Error string }
		if err := json.Unmarshal([]byte(line), &entry); err != nil {
			texts = append(texts, line) // an error message or a crash
		} else if entry.Level != "info" && entry.Level != "debug" {
			texts = append(texts, entry.Msg+": "+entry.Error)
		}
	}
	return texts
}
