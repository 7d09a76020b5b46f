package start_test

import (
	"slices"
	"testing"

	"github.com/conclave-kv/conclave/bootstrap/start"
)

const wipeAll = "wipe the data of all hosts that are up"

var (
	static    = scenario{hosts: 3, formed: true}
	autopilot = scenario{autopilot: true, hosts: 3, formed: true}
	standby   = scenario{autopilot: true, hosts: 4, formed: true}
)

// A ruleExample is a sequence of events that triggers a rule, and the violation that occurs if the rule is disabled.
// want is 0 if later rules still keep the host safe, though with worse advice.
type ruleExample struct {
	from   scenario
	script []string
	want   violation
}

func (w ruleExample) explore() map[violation]*failure {
	s := w.from
	s.volumes = true
	s.requests = true
	s.traces = true
	s.events = len(w.script)
	s.script = w.script
	return explore(s).failures
}

var ruleExamples = map[string]ruleExample{
	"supersededEarlier": {static, []string{"stop a", "stop b", "recover c", "start a", "stop c"}, supersededResumes},
	"lostData":          {static, []string{"lose the database and the log of a"}, wrongFilesUsed},
	"misplacedLog":      {static, []string{"restore without --wal-dir on a"}, wrongFilesUsed},
	"anotherMember":     {static, []string{"pass another member's directory to a", "stop b"}, wrongFilesUsed},
	"foreignLog":        {static, []string{"put a foreign log on a"}, wrongFilesUsed},
	"foreignDatabase":   {static, []string{"put a foreign database on a"}, wrongFilesUsed},
	"leftBehind":        {autopilot, []string{"move the directory of a", "pass the old directory to a"}, wrongFilesUsed},
	"replacedCluster":   {static, []string{"snapshot the volume of c", "stop a", "stop b", "recover c", "roll back c"}, wrongFilesUsed},
	"rolledBack":        {static, []string{"roll back a"}, wrongFilesUsed},
	"healRollback":      {autopilot, []string{"roll back a"}, wrongFilesUsed},
	"restoredForOthers": {static, []string{"restore a single-member snapshot on a"}, wrongFilesUsed},
	"removedEarlier":    {static, []string{"remove the member of a"}, 0},
	"keepRemovedData":   {autopilot, []string{"remove the member of a", "stop b", "recover c"}, 0},
	"awaitAcceptance":   {autopilot, []string{"clone a", "stop b", "stop c", "stop a"}, copyRuns},
	"stopIfMisplaced": {static, []string{
		"remove the member of c", "stop a", "replace the machine of b", "start a second cluster with the same secret",
	}, 0},

	"awaitReplaced": {autopilot, []string{"request a restore everywhere except on c"}, joinedReplaced},
	"joinIfAdded":   {autopilot, []string{"wipe the data of a"}, deadEnd},
	"awaitAddition": {autopilot, []string{"wipe the data of a"}, deadEnd},
	"awaitMembers": {static, []string{
		"replace all machines", "request a restore everywhere, for d", "cancel the restore on d", "start d",
	}, emptiedByRequest},
	"respectSilence":   {standby, []string{"stop a", wipeAll, "pass --restore-from to all hosts"}, restoredDespiteSilence},
	"respectRecords":   {autopilot, []string{wipeAll}, foundedDespiteRecord},
	"respectBackups":   {scenario{hosts: 3, formed: true, backsUp: true}, []string{"replace all machines"}, foundedOverBackups},
	"respectSecretAge": {scenario{autopilot: true, hosts: 3, formed: true, oldSecret: true}, []string{"replace all machines"}, foundedWithOldSecret},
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

// unmodeledRules has the rules that only TestDecide reaches, and what the model lacks for them.
var unmodeledRules = map[string]string{
	"takeOver":          "etcd's files",
	"awaitTakeOver":     "etcd's files",
	"keepEtcdFiles":     "etcd's files",
	"respectObjections": "hosts with different clocks or destinations",
	"foundedEmpty":      "a crash between the writes of a first start",
	"emptyDiscovery":    "settings without a value",
	"emptyDataDir":      "settings without a value",
	"emptyBackupTo":     "settings without a value",
	"forgottenSecret":   "certificates",
	"refuseLoneRestore": "settings that list only their own host",
	"useToken":          "join tokens",
	"explainRejection":  "certificates",
	"unresolved":        "DNS",
	"newerSurvivor":     "--survivor, or five voters",
	"newerBackups":      "the positions of backups",
}

// checkRulesReached fails for a rule that never decides. So a new rule needs events that lead to it.
func checkRulesReached(t *testing.T) {
	names := start.RuleNames()
	reached := start.TraceRules(t)
	for _, w := range ruleExamples {
		w.explore()
	}
	for _, name := range names {
		switch missingFeature := unmodeledRules[name]; {
		case !reached[name] && missingFeature == "":
			t.Errorf("the model never reaches %s: add a witness", name)
		case reached[name] && missingFeature != "":
			t.Errorf("the model reaches %s: remove it from unmodeledRules", name)
		}
	}
	t.Logf("%d of %d rules reached", len(reached), len(names))
}

// TestModel_withoutRule switches off each rule, and expects the model to find a violation.
func TestModel_withoutRule(t *testing.T) {
	for name, w := range ruleExamples {
		t.Run(name, func(t *testing.T) {
			for _, f := range w.explore() {
				t.Errorf("with the rule: %s\n%s", f.summary, f.details)
			}
			start.DisableRule(t, name)
			if found := w.explore(); w.want != 0 && found[w.want] == nil {
				t.Errorf("without the rule, the model does not report %q, but %d other violations", w.want, len(found))
			}
		})
	}
}

// TestDecide_withoutRule switches off each rule, and expects a case of TestDecide to fail.
func TestDecide_withoutRule(t *testing.T) {
	for _, name := range start.RuleNames() {
		t.Run(name, func(t *testing.T) {
			start.DisableRule(t, name)
			if !slices.ContainsFunc(decisions, func(d decisionCase) bool { return d.check() != nil }) {
				t.Error("all cases pass without the rule")
			}
		})
	}
}
