package console_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"unicode"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// runOfferedCommand runs the command that the page offers within an element, in a shell in dir.
func (p *page) runOfferedCommand(dir, within string) {
	p.t.Helper()
	line := eval[string](p, `document.querySelector('`+within+` .command code').textContent`)
	if strings.ContainsFunc(line, func(r rune) bool { return !unicode.IsPrint(r) }) {
		p.t.Fatalf("the command has a control character: %q", line)
	}
	bin := p.t.TempDir()
	if err := os.Symlink(testproc.Binary(p.t), filepath.Join(bin, "conclave")); err != nil {
		p.t.Fatal(err)
	}
	cmd := exec.CommandContext(p.t.Context(), "bash", "-c", line)
	cmd.Dir = dir
	cmd.Env = append(testproc.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "XDG_CONFIG_HOME="+dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		p.t.Fatalf("%s: %v\n%s", line, err, out)
	}
}

// Commands embedded in text, including the status, also specify the cluster. Settings that an earlier
// conclave console stored for the same address are ignored.
func TestCommands_inSentences(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.run("member", "add", "m2", "--learner", "--peer-urls", "http://"+testkit.Addr(t))
	p := sharedBrowser(t).openWithScript(t, `localStorage.setItem('conclave-proxy', '{"session": "old", "proxy": {"flags": "--context other"}}')`, m.url+"/console/")
	commandPrefix := "conclave --endpoints " + m.url
	p.awaitText(commandPrefix+" auth enable", commandPrefix+" member remove")
	p.click("link", "^leases$")
	p.awaitText(commandPrefix + " lock NAME")
	eval[bool](p, `localStorage.clear(), true`)
	p.assertNoErrors()
}

// If an environment variable selected the cluster for conclave console, a copied command still reaches
// that cluster from a shell without the variable.
func TestCommands_behindProxy(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.run("role", "add", "plain")
	console := testproc.Launch(t, "console", t.TempDir(), append([]string{"env", "CONCLAVE_ENDPOINTS=" + m.url}, conclave(t, "console", "--no-browser")...)...)
	p := sharedBrowser(t).open(t, awaitMatch(console, `(http://127\.0\.0\.1:\d+/#\w+)\n`))
	p.awaitText(m.url + " auth enable")
	p.click("link", "^users and roles$")
	p.click("button", "delete role plain")
	p.awaitText("to confirm")
	p.runOfferedCommand(t.TempDir(), "dialog")
	if roles := m.run("role", "list"); roles != "" {
		t.Errorf("the roles are now %q", roles)
	}
	eval[bool](p, `localStorage.clear(), true`)
	p.assertNoErrors()
}

// A copied command reaches the cluster of the page, and names exactly what the page shows.
func TestCommands_pasted(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.run("role", "add", "odd\x1b[2J\r\n'$(false)\\\u202e")
	m.run("role", "add", "plain")
	p := sharedBrowser(t).open(t, m.url+"/console/#access")
	p.click("button", "delete role odd")
	p.awaitText("to confirm")
	p.runOfferedCommand(t.TempDir(), "dialog")
	if roles := m.run("role", "list"); roles != "plain" {
		t.Errorf("the roles are now %q", roles)
	}
	p.click("button", "^cancel$")

	if err := m.post("auth/role/grant", map[string]any{"name": "plain", "perm": map[string][]byte{"key": []byte("a\x00b")}}, nil); err != nil {
		t.Fatal(err)
	}
	p = sharedBrowser(t).open(t, m.url+"/console/#access")
	p.click("button", "remove the permission")
	p.awaitText("there is no equivalent command")
	p.assertNoErrors()
}
