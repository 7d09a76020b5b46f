package console_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/test/testproc"
)

// awaitDryRunOutput waits until the page has each line that a command prints with --dry-run.
func (p *page) awaitDryRunOutput(m *member, command string) {
	p.t.Helper()
	out := m.run(strings.Fields(command + " --dry-run")...)
	if out == "" {
		p.t.Fatalf("%s printed nothing", command)
	}
	for line := range strings.Lines(out) {
		if !strings.Contains(line, "conclave ") { // the page has other connection flags
			p.awaitText(strings.TrimSpace(line))
		}
	}
}

// submit confirms the open dialog, once it allows that.
func (p *page) submit() {
	p.t.Helper()
	const button = `document.querySelector('dialog [type=submit]')`
	p.await("an enabled button", func() bool { return eval[bool](p, "!"+button+".disabled") })
	eval[bool](p, button+".click(), true")
}

func TestEffect_sameAsDryRun(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.withReaders()
	p := sharedBrowser(t).open(t, m.url+"/console/#access")
	p.click("button", "add a user")
	p.fill("textbox", "^name$", "alice")
	p.awaitText("user name already exists")
	p.fill("textbox", "^name$", "bob")
	p.fill("textbox", "^password$", "secret")
	p.submit()

	p.click("button", "change password of bob")
	p.fill("textbox", "new password", "another")
	p.awaitDryRunOutput(m, "user passwd bob")
	p.submit()
	p.awaitText("changed the password")

	p.click("button", "add a role")
	p.fill("textbox", "^name$", "writers")
	p.awaitDryRunOutput(m, "role add writers")
	p.submit()
	p.awaitText("added role writers")

	p.click("button", "edit roles of bob")
	p.click("checkbox", "readers")
	p.awaitDryRunOutput(m, "user grant-role bob readers")
	p.submit()
	p.awaitText("changed the roles")

	p.click("button", "add a permission to readers")
	eval[bool](p, `document.querySelector('dialog select').value = 'write', true`)
	p.fill("textbox", "^key$", "/config/")
	p.awaitText("user bob: loses read")
	p.awaitDryRunOutput(m, "role grant-permission readers write --prefix /config/")
	p.submit()
	p.awaitText("can now write")

	p.click("button", "remove the permission")
	p.awaitDryRunOutput(m, "role revoke-permission readers --prefix /config/")
	p.click("button", "^cancel$")

	// If the preview fails, the change is still possible.
	eval[bool](p, `{
		const real = fetch;
		fetch = async (url, init) => url.endsWith('/preview') ? new Response('', {status: 404}) : real(url, init);
		true }`)
	p.click("button", "edit roles of alice")
	p.click("checkbox", "readers")
	p.awaitText("cannot preview this change")
	p.submit()
	p.awaitText("changed the roles of alice")
	p.assertNoErrors()
}

func TestEffect_credentialsOfDeletedUser(t *testing.T) {
	members, a := launchAsShop(t, testproc.NewCluster(t, 1))
	m := members[0]
	dir := t.TempDir()
	for _, line := range []string{
		"user add shop --no-password", "user add dan --no-password", "user grant-role dan root", "cert issue dan --out " + dir,
	} {
		m.run(strings.Fields(line)...)
	}
	asDan := func(line string) []string {
		flags := []string{"--endpoints", m.url, "--cacert", "ca.pem", "--cert", "dan.pem", "--key", "dan-key.pem"}
		return conclave(t, append(flags, strings.Fields(line)...)...)
	}
	testproc.Run(t, dir, asDan("cert issue shop --out shop")...)
	testproc.Run(t, dir, asDan("join-token create --user shop --out shop.token")...)

	p := launchBrowser(t, a.browserSetup([]string{m.url}, "root")).open(t, m.url+"/console/#access")
	p.click("button", "delete user dan")
	p.awaitDryRunOutput(m, "user delete dan")
	if *allVariants {
		p.screenshot("effect", 1280, "light")
	}

	p.fill("textbox", "cluster name", "shop-production")
	p.submit()
	p.awaitText("deleted user dan", "cert revoke")
	p.assertNoErrors()

	m.run("auth", "disable")
	if out, err := testproc.Try(dir, "", asDan("get a --dial-timeout 1s --command-timeout 1s")...); err == nil {
		t.Errorf("the certificate of the deleted user still works: %s", out)
	}
	out, _ := testproc.Try(dir, "", conclave(t, "cert", "request", "--join-token-file", "shop.token", "--out", "late")...)
	if !strings.Contains(out, "revoked") {
		t.Errorf("the join token that the deleted user created is not revoked: %s", out)
	}
}

// "Check access" gives the answer of the command that it shows.
func TestAccess_checkAgreesWithExplain(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.withReaders()
	m.run("role", "grant-permission", "readers", "write", "/config/", "/config/m")
	m.run("role", "grant-permission", "readers", "readwrite", "--from-key", "/config/m")
	for _, key := range []string{"/config", "/config/", "/z"} {
		for verb, command := range map[string]string{"read": "get", "write": "del"} {
			args := slices.Concat(m.clientFlags, []string{"auth", "explain", "--user", "alice", command, "--prefix", key})
			want := "Yes. alice"
			if out, _ := testproc.Try("", "", conclave(t, args...)...); !strings.Contains(out, "allowed: user") {
				want = "No. alice"
			}
			sharedBrowser(t).open(t, fmt.Sprintf("%s/console/#access?who=alice&scope=below&do=%s&key=%s", m.url, verb, key)).awaitText(want)
		}
	}
}

// Only the scope "all keys" offers a command that grants all keys.
func TestAccess_emptyKeyAndWildcard(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.withReaders()
	p := sharedBrowser(t).open(t, m.url+"/console/#access")

	p.click("button", "add a permission to readers")
	p.fill("textbox", "^key$", "/pay/*")
	p.awaitText("* is not a wildcard", "begin with /pay/, omit the *", "grant-permission")

	p.fill("textbox", "^key$", "")
	p.awaitElementText("dialog :is(.command, .notice, [type=submit]:enabled)", "")

	p.callOn("combobox", "^scope", `function() { this.value = 'all'; this.dispatchEvent(new Event('input', {bubbles: true})); return true; }`)
	p.awaitText("grant-permission readers read --from-key ''")
	p.assertNoErrors()
}
