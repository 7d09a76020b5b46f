package doctor

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

var record = flag.Bool("record", false, "rewrite "+recordFile+"; use it only on the code of a release")

// recordFile has the facts of the situation "healthy", and for each other one those that differ.
const recordFile = "testdata/released.json"

// facts are what a program can read from doctor and status, by path. A missing one is empty.
type facts map[string]string

// corrected has the facts that the release got wrong: it counted a full voter toward the tolerated failures.
var corrected = map[string]facts{
	"disk low":             {"status.failures_tolerated": "0", "status.headline": "Degraded: 3 of 3 members, tolerates no failures"},
	"disk full":            {"status.failures_tolerated": "0", "status.headline": "Degraded: 3 of 3 members, tolerates no failures"},
	"NOSPACE of full disk": {"status.failures_tolerated": "0"},
}

// Programs get the same JSON, check names and exit codes as from version 0.5.0. Fields and checks may be added.
func TestSituations_matchTheRelease(t *testing.T) {
	if *record {
		writeRecord(t)
	}
	data, err := os.ReadFile(recordFile)
	testkit.Must(t, err)
	var recorded map[string]facts
	testkit.Must(t, json.Unmarshal(data, &recorded))

	known := facts{}
	for _, f := range recorded {
		maps.Copy(known, f)
	}
	for name, differences := range recorded {
		want := maps.Clone(recorded["healthy"])
		maps.Copy(want, differences)
		maps.Copy(want, corrected[name])
		got := factsOf(t, scenarios[name])
		for path := range known {
			if got[path] != want[path] {
				t.Errorf("%s: %s is %q, but was %q", name, path, got[path], want[path])
			}
		}
	}
}

func writeRecord(t *testing.T) {
	t.Helper()
	healthy := factsOf(t, scenarios["healthy"])
	all := map[string]facts{}
	for name, change := range scenarios {
		differences := facts{}
		for path := range healthy {
			differences[path] = ""
		}
		maps.Copy(differences, factsOf(t, change))
		maps.DeleteFunc(differences, func(path, value string) bool { return healthy[path] == value })
		all[name] = differences
	}
	all["healthy"] = healthy

	data, err := json.MarshalIndent(all, "", " ")
	testkit.Must(t, err)
	testkit.Must(t, os.WriteFile(recordFile, append(data, '\n'), 0o644))
}

func factsOf(t *testing.T, change scenario) facts {
	t.Helper()
	results, status := runScenario(t, change)
	f := facts{"doctor.passed": fmt.Sprint(Passed(results))} // this and status.health decide the exit codes
	for _, r := range results {
		f.add("doctor."+r.Check, r)
	}

	var details []string
	for _, d := range status.GetDetails() {
		details = append(details, d.GetName())
		f.add("status.details."+d.GetName(), d)
	}
	f["status.details"] = strings.Join(details, " ")
	status.Details = nil

	f.add("status", status)
	return f
}

// add adds the fields of a value's JSON. Of a text for people, only its presence counts.
func (f facts) add(path string, value any) {
	var decoded any
	data, _ := json.Marshal(value) // after an error, the facts are missing
	_ = json.Unmarshal(data, &decoded)

	switch v := decoded.(type) {
	case map[string]any:
		for name, field := range v {
			f.add(path+"."+name, field)
		}
	case []any:
		for _, element := range v {
			f.add(path, element)
		}
	default:
		field := path[strings.LastIndex(path, ".")+1:]
		if slices.Contains([]string{"note", "problems", "message", "text"}, field) {
			v = "TEXT"
		}
		f[path] = strings.TrimPrefix(f[path]+", "+fmt.Sprint(v), ", ")
	}
}
