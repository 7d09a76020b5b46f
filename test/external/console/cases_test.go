package console_test

import (
	"os"
	"path/filepath"
	"testing"
)

// runCases runs a script on a table of web/testdata, which cmd/conclave/internal/auth runs against the Go code. The script
// has the table as cases, and calls check(name, got, want) for each.
func runCases(t *testing.T, table, script string) {
	t.Helper()
	cases, err := os.ReadFile(filepath.Join("../../../web/testdata", table))
	if err != nil {
		t.Fatal(err)
	}

	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	p := sharedBrowser(t).open(t, m.url+"/console/")
	results := eval[[][3]string](p, `(async cases => {
		const sorted = (_, value) => value?.constructor === Object ? Object.fromEntries(Object.entries(value).sort()) : value;
		const results = [];
		const check = (name, got, want) => results.push([String(name), JSON.stringify(got, sorted), JSON.stringify(want, sorted)]);
		`+script+`
		return results;
	})(`+string(cases)+`)`)

	if len(results) == 0 {
		t.Fatal("no case was checked")
	}
	for _, r := range results {
		if name, got, want := r[0], r[1], r[2]; got != want {
			t.Errorf("%q: %s, want %s", name, got, want)
		}
	}
}

func TestCases_ranges(t *testing.T) {
	runCases(t, "ranges.json", `
		const {covers, rawSpan, shell, words} = await import('./ranges.js');
		const {word} = await import('./keyname.js');
		const {showSpaces} = await import('./names.js');
		for (const c of cases.ranges) {
			const span = rawSpan(c.key, c.end);
			const line = shell(span).includes('\0') ? null : shell(span);
			check(c.key, words(span, ''), c.words);
			check(c.key, line, c.args && c.args.map(word).join(' '));
		}
		for (const c of cases.covers) {
			check([c.permissions, c.request], covers(c.permissions.map(p => rawSpan(...p)), rawSpan(...c.request)), c.covered);
		}
		for (const c of cases.names) check(c.name, showSpaces(c.name), c.shown);`)
}

func TestCases_clientPlan(t *testing.T) {
	runCases(t, "clientplan.json", `
		const {planClient, planRevocations} = await import('./clientplan.js');
		const empty = {enabled: true, caller: 'root', users: [], roles: [], certificates: [], tokens: [], rules: []};
		for (const c of cases.add) {
			const {steps, refusal} = planClient({...empty, ...c.cluster}, c.request);
			const reason = refusal?.toLowerCase().includes(c.refusal) ? c.refusal : refusal;
			check(c.name, reason ?? steps.map(step => step.change), c.refusal ?? c.steps);
		}
		for (const c of cases.delete) check(c.name, planRevocations(c.tokens, c.user).map(step => step.change), c.steps);`)
}
