package console_test

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"testing"

	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// rowOf returns the selector of a condition's row.
func rowOf(kind health.Kind) string { return fmt.Sprintf(`.condition[data-code=%q]`, kind.Code) }

// lockOut makes a request whose TLS handshake must fail.
func (m *member) lockOut(client *http.Client) {
	m.t.Helper()
	response, err := client.Get(m.url + "/version")
	if err == nil {
		response.Body.Close()
		m.t.Fatal("the client was admitted")
	}
}

// tlsOf returns the TLS settings of a client that authority.client has created.
func tlsOf(client *http.Client) *tls.Config {
	return client.Transport.(*http.Transport).TLSClientConfig
}

// openWithOverview opens the front page. The statements in script can change each response, which they know as overview.
func openWithOverview(t *testing.T, m *member, script string) *page {
	t.Helper()
	return sharedBrowser(t).openWithScript(t, `const original = fetch; fetch = async (...request) => {
		const response = await original(...request);
		if (!String(request[0]).includes('overview')) return response;
		const overview = await response.json();
		`+script+`;
		return new Response(JSON.stringify(overview), response);
	}`, m.url+"/console/")
}

func toJSON(t *testing.T, value any) string {
	t.Helper()
	text, err := json.Marshal(value)
	testkit.Must(t, err)
	return string(text)
}

// reviewScreenshots saves the page in each variant, with -pictures and -everyway.
func (p *page) reviewScreenshots(name string) {
	p.t.Helper()
	if *screenshotDir != "" && *allVariants {
		p.screenshotVariants(name)
		p.screenshot(name, 1280, "light")
	}
}

// Each cause of a lockout has a row outside the green banner, and each client has a line in it.
func TestConditions_lockouts(t *testing.T) {
	members, a := launchAsShop(t, testproc.NewCluster(t, 1))
	m := members[0]
	m.run("user", "add", "bob", "--no-password")
	m.run("snapshot", "take")
	m.run("cert", "issue", "bob", "--out", a.dir)
	p := launchBrowser(t, a.browserSetup([]string{m.url}, "root")).open(t, m.url+"/console/")
	p.awaitText("no problems found")

	for _, user := range []string{"billing", "checkout"} {
		m.run("cert", "issue", user, "--out", a.dir)
		client := a.client(user)
		m.run("cert", "revoke", "--only", fmt.Sprintf("%x", tlsOf(client).Certificates[0].Leaf.SerialNumber))
		m.lockOut(client)
	}

	other := newAuthority(t)
	otherCA := tlsOf(other.client("ca"))
	untrusted := a.client("bob")
	tlsOf(untrusted).GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &otherCA.Certificates[0], nil }
	m.lockOut(untrusted)

	outdated := a.client("bob")
	tlsOf(outdated).RootCAs = otherCA.RootCAs
	m.lockOut(outdated)

	revoked := rowOf(health.LockoutRevoked)
	p.awaitElementText(".condition.warn > .badge", "Warning Warning Warning")
	p.awaitElementText(".cluster-health", "Cluster healthy 3 warnings")
	p.awaitElementText(".health", "Healthy: 1 of 1 member, tolerates no failures 3 warnings")
	p.awaitElementText(revoked+" .message", "m1 rejected revoked client certificates")
	p.awaitElementText(revoked+" .clients li", "User billing 127.0.0.1 1 time User checkout 127.0.0.1 1 time")
	p.awaitText(health.LockoutRevoked.Remedies[0].Text, health.LockoutServerCertificate.Remedies[1].Text)
	p.reviewScreenshots("warnings")

	p.click("link", "^view revoked certificates$")
	p.awaitText("last seen", "billing", "checkout", "3 warnings")
	p.assertNoErrors()

	// Another user gets neither the clients nor a link to a page for administrators.
	user := launchBrowser(t, a.browserSetup([]string{m.url}, "bob")).open(t, m.url+"/console/#cluster")
	user.awaitText("3 warnings", "to see which clients, you need the role root")
	user.awaitElementText(".condition :is(a, .clients)", "")
	user.assertNoErrors()

	m.addUserWithRight(a, "olga", "operate")
	operator := launchBrowser(t, a.browserSetup([]string{m.url}, "olga")).open(t, m.url+"/console/#cluster")
	operator.awaitElementText(revoked+" .clients li", "User billing 127.0.0.1 1 time User checkout 127.0.0.1 1 time")
	operator.awaitElementText(".condition a", "")
	operator.assertNoErrors()
}

// The rows are sorted and colored by severity, and only warnings are counted. Text from a member is never markup.
func TestConditions_severities(t *testing.T) {
	const markup = `<img src=x onerror=alert(1)>`
	expiring := health.CAExpiring.New(health.Args{"generation": 1, "time": "2036-01-01T00:00:00Z"})
	lagging := health.Condition{Code: "member-lagging", Severity: health.Degraded, Message: "m1 is lagging"}
	future := health.Condition{Code: "from-a-newer-member", Severity: "new-severity", Message: markup}
	status := &conclavepb.ClusterStatus{
		Health:   "degraded",
		Headline: "Degraded: 1 of 1 member, tolerates no failures",
		Reasons:  []*conclavepb.StatusReason{lagging.Reason("")},
		Details: []*conclavepb.StatusDetail{
			{Condition: health.AutoRepairOff.New(nil).Proto()},
			{Condition: expiring.Proto()},
			{Condition: future.Proto()},
			{Name: "authentication"},
		},
		ClientTrouble: []*conclavepb.ClientTrouble{{
			Condition: health.LockoutExpired.New(health.Args{"members": "m1", "times": "1 time", "age": "2s"}).Proto(),
			Clients:   []*conclavepb.ClientTrouble_Client{{User: markup, Address: "192.0.2.1", Count: 1}},
		}},
	}
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	p := openWithOverview(t, m, "overview.status = "+toJSON(t, status))

	p.awaitElementText(".condition > .badge", "Degraded Warning Warning Warning Warning Note")
	p.awaitElementText(".cluster-health", "Cluster degraded 4 warnings")
	p.awaitElementText(`.condition.warn[data-code="member-lagging"] .message`, status.Reasons[0].Message)
	p.awaitElementText(".health.warn h2", status.Headline)
	p.awaitElementText(".clients b", markup)
	p.awaitElementText(`[data-code="from-a-newer-member"]`, "Warning "+markup)
	p.awaitElementText(rowOf(health.CAExpiring)+" a", "View CAs and certificates")
	p.awaitText(expiring.Message, m.url+" cert ca rotate", m.url+" cert ca retire")

	colors := eval[int](p, `new Set([...document.querySelectorAll('.condition')].map(row => getComputedStyle(row).borderLeftColor)).size`)
	if colors != 2 {
		t.Errorf("the rows have %d colors, want 2", colors)
	}
	p.reviewScreenshots("conditions")
	p.assertNoErrors()
}

// Disabled authentication is one warning.
func TestConditions_authentication(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	p := openWithOverview(t, m, "")

	p.awaitElementText(".cluster-health", "Cluster healthy 1 warning")
	p.awaitElementText(".condition.warn a", "View users and roles")
	p.awaitText(m.url+" user add root", m.url+" auth enable")
	if n := eval[int](p, `document.body.innerText.match(/disabled/g).length`); n != 1 {
		t.Errorf("the page says %d times that authentication is disabled:\n%s", n, p.text())
	}
	p.assertNoErrors()
}

// The table of links names only conditions and pages that exist, and gives no condition two links.
func TestConditions_links(t *testing.T) {
	codes := []string{"authentication-disabled"} // the console's own
	for _, kind := range health.Kinds() {
		codes = append(codes, string(kind.Code))
	}
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	p := sharedBrowser(t).open(t, m.url+"/console/")

	mistakes := eval[[]string](p, `(async codes => {
		const {links, matches} = await import('./conditionpages.js');
		const {views} = await import('./views.js');
		const patterns = links.flatMap(link => link.codes);
		return [
			...patterns.filter(p => !codes.some(code => matches(p, code))).map(p => p + ' matches no condition'),
			...codes.filter(code => patterns.filter(p => matches(p, code)).length > 1).map(code => code + ' has two links'),
			...links.filter(link => !views.some(v => link.href.split('?')[0] === '#' + v.id)).map(link => link.href + ' is not a page'),
		];
	})(`+toJSON(t, codes)+`)`)
	for _, mistake := range mistakes {
		t.Error(mistake)
	}

	for code, want := range map[string]string{
		"backup-late":                 "#backups",
		"backup-of-a-newer-version":   "#backups",
		"client-certificates-overdue": "#certificates?state=due",
		"database-near-quota":         "#keys?report=sizes",
		"old-ca-expiring":             "#certificates",
		"ca-file-expiring":            "", // the page lists only the built-in CAs
		"disk-slow":                   "",
		"constructor":                 "",
	} {
		got := eval[string](p, `import('./conditionpages.js').then(table => table.linkFor(`+toJSON(t, code)+`)?.href ?? '')`)
		if got != want {
			t.Errorf("%s links to %q, want %q", code, got, want)
		}
	}
}
