package health

import (
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/testkit"
)

var example = Kind{
	Code:     "example",
	Severity: Warning,
	Message:  "{member} is down",
	Remedies: remedies{
		do("check {zone}"),
		do("readmit it").Run("member", "readmit", "{member}"),
		do("then").RunOnHost("conclave", "reset"),
	},
}

func TestKind_valuesStayText(t *testing.T) {
	_ = example.New(Args{"member": "earlier", "zone": "a"})
	got := example.New(Args{"member": "$(id) {zone}", "zone": ""}).Line([]string{"--context", "prod"})

	const want = `$(id) {zone} is down; readmit it: run "conclave --context prod member readmit '$(id) {zone}'"; then: run "conclave reset"`
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestKind_fromKeepsRemedies(t *testing.T) {
	c := example.New(Args{"member": "m1", "zone": "a"})
	for code, err := range map[problem.Code]error{c.Code: c, PeersUnknown.Code: c.problem()} {
		got := PeersUnknown.From(fmt.Errorf("before: %w (after)", err))
		if got.Code != code || got.Message != "before: m1 is down (after)" || len(got.Remedies) != 3 {
			t.Errorf("got %#v", got)
		}
	}
	if got := PeersUnknown.From(io.EOF).Error(); got != "EOF" {
		t.Errorf("a plain error became %q", got)
	}
}

func TestCondition_roundTrips(t *testing.T) {
	c := example.New(Args{"member": "m1", "zone": "a"})
	data, err := json.Marshal(c)
	testkit.Must(t, err)

	var decoded Condition
	testkit.Must(t, json.Unmarshal(data, &decoded))
	if !reflect.DeepEqual(decoded, c) || !reflect.DeepEqual(FromNotice(c.Notice()), c) {
		t.Errorf("%s became %#v", data, decoded)
	}
}

// A command in a sentence would get neither a line of its own nor the connection flags.
func TestKinds_haveNoCommandInProse(t *testing.T) {
	for _, k := range Kinds() {
		texts := []string{k.Message}
		for _, r := range k.Remedies {
			texts = append(texts, r.Text)
		}
		if regexp.MustCompile(`("|run )conclave `).MatchString(strings.Join(texts, " ")) {
			t.Errorf("%s: use Run or RunOnHost", k.Code)
		}
	}
}
