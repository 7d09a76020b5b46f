package start_test

import (
	"slices"
	"testing"

	"github.com/conclave-kv/conclave/internal/host/start"
)

const wipeAll = "wipe the data of all hosts that are up"

var (
	static    = scenario{hosts: 3, formed: true}
	autopilot = scenario{autopilot: true, hosts: 3, formed: true}
	standby   = scenario{autopilot: true, hosts: 4, formed: true}
)

// witnesses has, for each rule that the model reaches, events after which that rule is necessary. The
// other rules need what the model lacks: join tokens, snapshot restore, certificates, DNS, --survivor,
// or more hosts and events.
var witnesses = map[string]struct {
	from   scenario
	script []string
	want   violation
}{
	"joinIfAdded":      {autopilot, []string{"wipe the data of a"}, deadEnd},
	"awaitAddition":    {autopilot, []string{"wipe the data of a"}, deadEnd},
	"awaitMembers":     {static, []string{"lose the database and the log of a", "lose the database and the log of b", "lose the database and the log of c"}, createdByJoiner},
	"respectSilence":   {static, []string{"replace the machine of a", wipeAll}, foundedDespiteSilence},
	"found":            {autopilot, nil, deadEnd},
	"stopCopy":         {autopilot, []string{"clone a"}, copyRuns},
	"leaveIfRemoved":   {standby, []string{"stop a", "renumber b", "renumber c", "start a"}, deadEnd},
	"yieldToSuccessor": {static, []string{"stop a", "stop b", "recover c", "renumber c", "start a"}, supersededRuns},
	"resume":           {autopilot, []string{"stop a"}, neverSettles},
	"needDiscovery":    {autopilot, []string{"stop a", "renumber b", "renumber c", "recover without the discovery flag a"}, recoveredBesideQuorum},
	"stillRuns":        {autopilot, []string{"stop a", "stop b", "recover c", "recover b"}, recoveredBesideQuorum},
	"quorumLeft":       {autopilot, []string{"recover a"}, recoveredBesideQuorum},
	"recoverMember":    {autopilot, []string{"stop a", wipeAll}, deadEnd},
}

// TestModel_withoutRule switches off each rule, and expects the model to find a violation.
func TestModel_withoutRule(t *testing.T) {
	for name, w := range witnesses {
		t.Run(name, func(t *testing.T) {
			s := w.from
			s.events, s.script = len(w.script), w.script
			for _, f := range explore(s).failures {
				t.Errorf("with the rule: %s\n%s", f.summary, f.details)
			}
			start.SwitchOff(t, name)
			if found := explore(s).failures; found[w.want] == nil {
				t.Errorf("without the rule, the model does not report %q, but %d other violations", w.want, len(found))
			}
		})
	}
}

// TestDecide_withoutRule switches off each rule, and expects a case of TestDecide to fail.
func TestDecide_withoutRule(t *testing.T) {
	for _, name := range start.RuleNames() {
		t.Run(name, func(t *testing.T) {
			start.SwitchOff(t, name)
			if !slices.ContainsFunc(decisions, func(d decision) bool { return d.check() != nil }) {
				t.Error("all cases pass without the rule")
			}
		})
	}
}
