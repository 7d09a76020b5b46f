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

// asks matches what tells an operator to do something.
var asks = regexp.MustCompile(`(?i)\bconclave (member|snapshot|cert|alarm|debug)|\b(remove|restore|replace|give|start|run) (it|them|the|a|an|another|with)\b`)

// Members that are started together on empty directories form a cluster without a
// warning that asks for anything, and each learns with which directory the others
// started, however late.
func TestForming_atOnce(t *testing.T) {
	t.Parallel()
	for _, size := range []int{3, 5, 7} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			for round := range *starts {
				g := newGroup(t, size, false)
				g.launch()
				g.serve()
				for _, m := range g.members {
					testkit.UntilNoError(t, serveTimeout, m.name+" to know the directories of all", func() error { return m.knowsDirectories(size) })
				}
				for _, m := range g.members {
					for _, line := range m.warnings() {
						if asks.MatchString(line) {
							t.Errorf("round %d, %s: %s", round, m.name, line)
						}
					}
				}
				g.stop()
				if t.Failed() {
					return
				}
				if err := os.RemoveAll(g.dir); err != nil { // each log takes 64 MB of disk
					t.Fatal(err)
				}
			}
		})
	}
}

// knowsDirectories returns why a member has not recorded the starts of n members.
func (m *member) knowsDirectories(n int) error {
	raw, err := os.ReadFile(filepath.Join(m.data, "member", "claims.json"))
	if err != nil {
		return err
	}
	var known map[string]string
	if err := json.Unmarshal(raw, &known); err != nil {
		return err
	}
	if len(known) != n {
		return fmt.Errorf("it knows %d of %d", len(known), n)
	}
	return nil
}

// warnings are the texts of what a member has logged above info.
func (m *member) warnings() (texts []string) {
	for line := range strings.Lines(m.proc.said()) {
		var entry struct{ Level, Msg, Error string }
		if err := json.Unmarshal([]byte(line), &entry); err != nil {
			texts = append(texts, line) // an error's line, or a crash
		} else if entry.Level != "info" && entry.Level != "debug" {
			texts = append(texts, entry.Msg+": "+entry.Error)
		}
	}
	return texts
}
