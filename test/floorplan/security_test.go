package floorplan

import (
	"fmt"
	"go/ast"
	"go/types"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// advisories maps etcd's security advisories, as docs/reference/security.md names them, to the tests
// that show that conclave is not affected.
var advisories = map[string][]string{
	"CVE-2020-15106, CVE-2020-15112":          {"TestCVE202015106And202015112_craftedLogRecords", "FuzzDecodeEntry", "FuzzFrame", "FuzzAppend"},
	"CVE-2020-15113":                          {"TestCVE202015113_modesOfDirectories", "TestSecure_filesArePrivate"},
	"CVE-2018-16886":                          {"TestSecure_clientPortRefuses", "TestClients_port"},
	"GHSA-528j-9r78-wffx, PR 20941, PR 21993": {"TestGHSA528j9r78wffx_secretsInFlags", "TestGHSA528j9r78wffx_passwordsInURLs", "TestSecure_noSecretInLogs", "TestPR20941AndPR21993_contentInLogs"},
	"GHSA-5x4g-q5rc-36jp":                     {"TestGHSA5x4gq5rc36jp_weakCiphers", "TestClients_port", "TestListener_refusesOldTLS", "TestPeers_tls12IsRefused"},
	"CVE-2021-28235":                          {"TestCVE202128235_passwordsAreNowhere", "TestHTTP_profilingIsOptIn"},
	"CVE-2020-15115":                          {"TestCVE202015115_leastLengthOfPasswords"},
	"CVE-2020-15114":                          {"TestGateway_CVE_2020_15114"},
	"CVE-2020-15136":                          {"TestGateway_CVE_2020_15136"},
	"CVE-2026-33413":                          {"TestCVE202633413_callsWithoutAuthentication", "TestAuth_everyCallIsDecided", "TestServices_haveRules", "TestRules_everyMethodHasOne", "TestSecure_clientPortRefuses"},
	"CVE-2026-33343, PR 21681, PR 21685":      {"TestCVE202633343_nestedTransaction", "TestPR21681_prevKVInTransaction", "TestPR21685_leaseInTransaction", "TestRules_matrix"},
	"CVE-2026-73499":                          {"TestCVE202673499_openEndedWatch"},
	"CVE-2023-32082":                          {"TestCVE202332082_leaseTimeToLive"},
	"CVE-2026-59818":                          {"TestCVE202659818_revokedCertificate", "TestListener_grpcOnlyAndHTTPOnlySockets"},
	"GHSA-6vch-q96h-7gc3, PR 22143":           {"TestGHSA6vchq96h7gc3_noHandshake", "TestPR22143_noHeaders", "TestSecure_halfOpenConnections", "TestMesh_garbageOnThePort"},
	"PR 22147":                                {"TestPR22147_unboundedFrames", "TestMesh_garbageFromPeer"},
	"PR 22145":                                {"TestPR22145_snapshotOfAnySize"},
	"PR 22139":                                {"TestPR22139_nestedTransactionsAndTheQuota", "TestCost_matchesEtcd"},
	"GHSA-9gp7-6833-wv89":                     {"TestGHSA9gp76833wv89_clusterSize"},
	"GHSA-pm3m-32r3-7mfh":                     {"TestGHSApm3m32r37mfh_negativeRetention"},
	"CVE-2018-1098 (CSRF), CVE-2018-1099 (DNS rebinding)": {"TestGuard_attacks", "TestCVE20181098_pageOfAnotherOrigin", "TestCVE20181099_dnsRebinding", "TestGateway_otherOriginWithCertificate"},
	"CVE-2018-16886 on the gateway":                       {"TestCVE201816886_gatewayHasNoIdentity", "TestGateway_carriesTheIdentity", "TestIdentify_withoutTicket"},
}

// protections lists the tests of that page's other guarantees.
var protections = []string{
	"TestLoadSecret_permissions",
	"TestGateway_carriesTheIdentity",
	"TestGateway_ticketsInvalidElsewhere",
	"TestWebSocket_foreignOrigin",
	"TestWebSocket_limits",
	"TestSource_neverMixed",
	"TestGuard_attacks",
	"TestGuard_allowedRequests",
	"TestAdvisories_withSignedTokens",
}

const (
	securityPage      = "docs/reference/security.md"
	advisoriesHeading = "## etcd's advisories"
)

// documentedAdvisories returns the advisory of each row in the table below advisoriesHeading: the first cell, up to
// the colon that begins its description.
func documentedAdvisories(page string) (names []string) {
	_, section, _ := strings.Cut(page, advisoriesHeading+"\n")
	section, _, _ = strings.Cut(section, "\n#")
	_, rows, _ := strings.Cut(section, "---|\n") // after the table's header

	for row := range strings.Lines(rows) {
		cells, isRow := strings.CutPrefix(row, "|")
		if !isRow {
			continue
		}
		cell, _, _ := strings.Cut(cells, "|")
		name, _, _ := strings.Cut(cell, ":")
		names = append(names, strings.TrimSpace(name))
	}
	return names
}

// badAdvisories requires one row for each advisory in tests, and a test for each row.
func badAdvisories(page string, tests map[string][]string) (bad []string) {
	rows := map[string]int{}
	for _, name := range documentedAdvisories(page) {
		rows[name]++
		if len(tests[name]) == 0 {
			bad = append(bad, fmt.Sprintf("%s lists %s, but advisories names no test for it", securityPage, name))
		}
	}

	for _, name := range slices.Sorted(maps.Keys(tests)) {
		if rows[name] != 1 {
			bad = append(bad, fmt.Sprintf("%s has %d rows for %s, want 1", securityPage, rows[name], name))
		}
	}
	return bad
}

// badTests requires that each name is that of a test or fuzz target that can run. If several packages have
// a test of that name, it checks all of them.
func badTests(sources []source, names []string) (bad []string) {
	found := map[string]bool{}
	for _, s := range sources {
		for _, decl := range s.ast.Decls {
			f, isFunc := decl.(*ast.FuncDecl)
			if !isFunc || !s.test || !slices.Contains(names, f.Name.Name) || !isTestFunc(f) {
				continue
			}

			found[f.Name.Name] = true
			switch {
			case len(f.Body.List) == 0:
				bad = append(bad, fmt.Sprintf("%s: %s is empty", s.line(f.Pos()), f.Name.Name))
			case alwaysSkips(f.Body):
				bad = append(bad, fmt.Sprintf("%s: %s is skipped unconditionally", s.line(f.Pos()), f.Name.Name))
			}
		}
	}

	for _, name := range names {
		if !found[name] {
			bad = append(bad, "there is no test or fuzz target "+name)
		}
	}
	return bad
}

// testName matches the names of the functions that go test runs.
var testName = regexp.MustCompile(`^(Test|Fuzz)($|\P{Ll})`)

// isTestFunc reports whether f has the name and the parameter of a test or fuzz target.
func isTestFunc(f *ast.FuncDecl) bool {
	params := f.Type.Params
	if f.Recv != nil || !testName.MatchString(f.Name.Name) || params.NumFields() != 1 {
		return false
	}

	want := "*testing.T"
	if strings.HasPrefix(f.Name.Name, "Fuzz") {
		want = "*testing.F"
	}
	return types.ExprString(params.List[0].Type) == want
}

// skipCalls are the functions of testing and testkit that skip without a condition of their own.
var skipCalls = []string{"Skip", "Skipf", "SkipNow", "SkipHost", "SkipForSuite", "SkipManual"}

// alwaysSkips reports whether a body calls one of skipCalls outside any branch. It looks into function
// literals, such as subtests, but not into the functions that it calls.
func alwaysSkips(body *ast.BlockStmt) (skips bool) {
	ast.Inspect(body, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.IfStmt, *ast.CaseClause, *ast.CommClause:
			return false
		case *ast.CallExpr:
			if slices.Contains(skipCalls, method(n)) {
				skips = true
			}
		}
		return true
	})
	return skips
}

func TestSecurity_promisesAreTested(t *testing.T) {
	page, err := os.ReadFile(filepath.Join("..", "..", securityPage))
	if err != nil {
		t.Fatal(err)
	}
	report(t, badAdvisories(string(page), advisories))

	names := slices.Clone(protections)
	for _, tests := range advisories {
		names = append(names, tests...)
	}
	slices.Sort(names)
	report(t, badTests(moduleSources(t), slices.Compact(names)))
}

func TestBadAdvisories_matchesRowsExactly(t *testing.T) {
	page := advisoriesHeading + `

| Advisory | In conclave |
|---|---|
| CVE-1: tested | fixed |
| CVE-1 on the gateway | fixed |
| CVE-2: listed twice | fixed |
| CVE-2: listed twice | fixed |
| CVE-30: begins like another | fixed |

## Another section

| CVE-4 | not an advisory |
`
	tests := map[string][]string{"CVE-1": {"TestA"}, "CVE-2": {"TestB"}, "CVE-3": {"TestC"}}
	expect(t, badAdvisories(page, tests),
		"lists CVE-1 on the gateway, but", "lists CVE-30, but", "2 rows for CVE-2", "0 rows for CVE-3")
}

func TestBadTests_requiresTestsThatRun(t *testing.T) {
	sources := fakeSources(t, map[string]string{
		"a/a.go": `package a
func TestInProduct(t *testing.T) { check(t) }`,
		"a/a_test.go": `package a
func TestRuns(t *testing.T) { if testing.Short() { t.Skip() }; check(t) }
func FuzzRuns(f *testing.F) { check(f) }
func TestEmpty(t *testing.T) {}
func TestSkipped(t *testing.T) { t.Parallel(); t.Skip("later"); check(t) }
func TestSkippedInside(t *testing.T) { synctest.Test(t, func(t *testing.T) { t.SkipNow() }) }
func TestManual(t *testing.T) { testkit.SkipManual(t, "a tool") }
// func TestComment(t *testing.T) { check(t) }
func (s suite) TestMethod(t *testing.T) { check(t) }
func Testlower(t *testing.T) { check(t) }
func TestParameter(b *testing.B) { check(b) }`,
	})

	expect(t, badTests(sources, []string{"TestRuns", "FuzzRuns"}))
	expect(t, badTests(sources, []string{"TestEmpty"}), "TestEmpty is empty")
	for _, name := range []string{"TestSkipped", "TestSkippedInside", "TestManual"} {
		expect(t, badTests(sources, []string{name}), name+" is skipped")
	}
	for _, name := range []string{"TestInProduct", "TestComment", "TestMethod", "Testlower", "TestParameter"} {
		expect(t, badTests(sources, []string{name}), "no test or fuzz target "+name)
	}
}
