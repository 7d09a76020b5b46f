package floorplan

import (
	"os"
	"path/filepath"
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

func TestSecurity_promisesAreTested(t *testing.T) {
	root := filepath.Join("..", "..")
	doc, err := os.ReadFile(filepath.Join(root, "docs", "reference", "security.md"))
	if err != nil {
		t.Fatal(err)
	}

	var tests strings.Builder
	err = filepath.WalkDir(root, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(path)
		tests.Write(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	assertTestsExist := func(subject string, names []string) {
		for _, name := range names {
			if !strings.Contains(tests.String(), "func "+name+"(") {
				t.Errorf("%s: there is no test %s", subject, name)
			}
		}
	}

	assertTestsExist("docs/security.md", protections)
	for subject, names := range advisories {
		assertTestsExist(subject, names)
		if !strings.Contains(string(doc), "\n| "+subject) {
			t.Errorf("docs/reference/security.md has no line on %s", subject)
		}
	}

	if lines := strings.Count(string(doc), "\n| CVE-") + strings.Count(string(doc), "\n| GHSA-") + strings.Count(string(doc), "\n| PR "); lines > len(advisories)+1 {
		t.Errorf("docs/reference/security.md has %d advisories, of which %d have tests", lines, len(advisories))
	}
}
