package console_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	cdpbrowser "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"
)

// launchWithUsers returns a cluster with authentication, and the page of its certificates.
func launchWithUsers(t *testing.T) (*member, *page) {
	m, a := launchDev(t)
	m.run("role", "add", "team")
	return m, launchBrowser(t, a.browserSetup([]string{m.url}, "root")).open(t, m.url+"/console/#certificates")
}

// The dialog works without a mouse, and has the preview and the result of the command that it shows.
func TestAddClient_byKeyboard(t *testing.T) {
	m, p := launchWithUsers(t)
	dir := t.TempDir()
	if _, err := chromedp.Call(p.ctx, cdpbrowser.SetDownloadBehavior, cdpbrowser.SetDownloadBehaviorParams{Behavior: "allow", DownloadPath: dir}); err != nil {
		t.Fatal(err)
	}

	p.awaitText("last seen")
	p.tabTo("Add a client")
	p.do(chromedp.KeyEvent("\r"))
	p.awaitText("token lifetime")
	p.do(chromedp.KeyEvent("web"))
	p.tabTo("Prefix 1")
	p.do(chromedp.KeyEvent("/web/"))
	p.tabTo("Add a prefix")
	p.do(chromedp.KeyEvent("\r"), chromedp.KeyEvent("r")) // the next choice that begins with r is read
	p.tabTo("Prefix 2")
	p.do(chromedp.KeyEvent("/a,b/"))
	p.tabTo("team")
	p.do(chromedp.KeyEvent(" "))

	command := "user add web --readwrite /web/ --read /a,b/ --role team --join-token "
	p.awaitText(command + "web.token")
	args := strings.Fields(command + filepath.Join(dir, "other.token"))
	_, effects, _ := strings.Cut(m.run(append(args, "--dry-run")...), "\n\n")
	if !strings.Contains(effects, "gains read and write") {
		t.Fatalf("the dry run has these effects:\n%s", effects)
	}
	p.awaitText(strings.Split(effects, "\n")...)

	p.tabTo("root")
	p.do(chromedp.KeyEvent("\t7")) // a lifetime of 7 days
	p.awaitText("token always expires after 30 minutes")

	p.await("the preview", func() bool { return eval[bool](p, `!document.querySelector('dialog [type=submit]').disabled`) })
	p.tabTo("Add client")
	p.do(chromedp.KeyEvent("\r"))
	p.awaitText("download the token now")
	p.do(chromedp.KeyEvent("\r"))
	p.await("the download", func() bool {
		info, err := os.Stat(filepath.Join(dir, "web.token"))
		return err == nil && info.Size() > 0
	})
	p.runOfferedCommand(dir, "dialog")
	p.tabTo("Done")
	p.do(chromedp.KeyEvent("\r"))
	p.awaitText("granted the access, and created a join token for web")

	// The command continues only if the user has exactly what it would have granted.
	if out := m.run(args...); !strings.HasPrefix(out, `User "web" already has this access`) {
		t.Errorf("after the dialog, the command printed:\n%s", out)
	}
	p.assertNoErrors()
}

// The dialog refuses what the command refuses.
func TestAddClient_refusals(t *testing.T) {
	m, p := launchWithUsers(t)
	for _, line := range []string{
		"user add with-password:secret",
		"user add other --no-password --read /other/",
		"user add idle --no-password",
		"join-token create --user idle --out -",
		"role add user:shared",
		"user grant-role other user:shared",
		"role add user:left",
		"role grant-right user:left backup",
	} {
		m.run(strings.Fields(line)...)
	}

	p.click("button", "add a client")
	p.fill("textbox", "^prefix 1$", "/web/")
	for user, refusal := range map[string]string{
		"with-password": "has a password",
		"other":         "has other access",
		"idle":          "has credentials that would gain this access",
		"shared":        "would affect other users",
		"left":          "allows more than this",
	} {
		p.fill("textbox", "^user$", user)
		p.awaitText(refusal)
		if !eval[bool](p, `document.querySelector('dialog [type=submit]').disabled`) {
			t.Errorf("the form for %s can be submitted", user)
		}
	}

	p.fill("textbox", "^user$", "late")
	p.fill("textbox", "^prefix 1$", "/pay/*")
	p.awaitText("does not end with /", "under /pay/,")

	p.fill("textbox", "^prefix 1$", "/pay/,/shop/")
	p.awaitText("commas do not separate prefixes")

	p.fill("textbox", "^prefix 1$", "/pay/")
	p.click("button", "add a prefix")
	eval[bool](p, `document.querySelector('[aria-label="Access to prefix 2"]').value = 'read', true`)
	p.fill("textbox", "^prefix 2$", "/pay/secrets/")
	p.awaitText("/pay/secrets/ cannot restrict /pay/")
	p.fill("textbox", "^prefix 2$", "/shop/")

	// Somebody else takes the name while the dialog is open.
	m.run("user", "add", "late", "--no-password", "--role", "team")
	p.click("button", "^add client$")
	p.awaitText("user late already exists, and has other access")
	if roles := m.run("role", "list"); strings.Contains(roles, "user:late") {
		t.Errorf("the dialog has added a role:\n%s", roles)
	}
	p.assertNoErrors()
}

// Without authentication, a certificate allows everything. The dialog does not promise less.
func TestAddClient_authenticationDisabled(t *testing.T) {
	m, p := launchWithUsers(t)
	p.click("button", "add a client")
	p.fill("textbox", "^user$", "web")
	p.fill("textbox", "^prefix 1$", "/web/")
	p.awaitText("gains read and write")

	m.run("auth", "disable") // while the dialog is open
	p.click("button", "^add client$")
	p.awaitText("the certificate would allow everything", m.url+" auth enable")
	if users := m.run("user", "list"); users != "root" {
		t.Errorf("the users are now %q", users)
	}

	p.click("button", "^cancel$")
	p.click("button", "add a client")
	p.fill("textbox", "^user$", "web")
	p.click("checkbox", "team")
	p.awaitText("the certificate would allow everything")
	if !eval[bool](p, `document.querySelector('dialog [type=submit]').disabled`) {
		t.Error("the form can be submitted with a limited role")
	}
	p.reviewScreenshots("add-client-refused")

	p.click("checkbox", "^ ?root$")
	p.awaitText("the certificate will allow everything")
	p.click("button", "^add client$")
	p.awaitText("download the token now")
	p.assertNoErrors()
}
