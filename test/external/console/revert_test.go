package console_test

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/conclave-kv/conclave/test/testproc"
)

// consoleLink runs conclave console for a member, and returns its link.
func (m *member) consoleLink(flags ...string) string {
	m.t.Helper()
	return printedLink(m.t, m.t.TempDir(), m.consoleArgs(flags...)...)
}

func (m *member) consoleArgs(flags ...string) []string {
	return slices.Concat(m.clientFlags, []string{"--command-timeout", "1m"}, flags, []string{"console", "--no-browser"})
}

// openConsole follows a link of conclave console, and goes to a place such as "keys?prefix=/app/".
func openConsole(t *testing.T, link, place string) *page {
	t.Helper()
	p := sharedBrowser(t).open(t, link)
	p.awaitText("leases") // in the menu
	p.goToPlace(place)
	return p
}

func (p *page) goToPlace(place string) {
	p.t.Helper()
	eval[string](p, fmt.Sprintf("location.hash = %q", place))
}

// confirmRevert accepts the preview of a number of keys, such as "2 keys".
func (p *page) confirmRevert(keys string) {
	p.t.Helper()
	p.await("the preview", func() bool { return p.hasElement("dialog", "^revert "+keys+"$") })
	p.fill("textbox", "cluster name", eval[string](p, `document.querySelector('dialog label b').textContent`))
	p.click("button", "^revert "+keys+"$")
}

func (m *member) currentRevision() string {
	m.t.Helper()
	return regexp.MustCompile(`"revision":\s*"?(\d+)`).FindStringSubmatch(m.run("get", "none", "-w", "json"))[1]
}

// assertPairs checks the keys and values of a prefix.
func (m *member) assertPairs(prefix, want string) {
	m.t.Helper()
	if got := strings.Join(strings.Fields(m.run("get", "--prefix", prefix)), " "); got != want {
		m.t.Errorf("%s has %q, want %q", prefix, got, want)
	}
}

// deleteMany creates and deletes keys below /many/, and returns the place at which the page shows them.
func (m *member) deleteMany(keys int) (place string) {
	m.t.Helper()
	m.put(keys, func(i int) (string, string) { return fmt.Sprintf("/many/%05d", i), "value" })
	place = "keys?prefix=/many/&rev=" + m.currentRevision()
	m.run("del", "--prefix", "/many/")
	return place
}

func (m *member) countMany() int {
	m.t.Helper()
	return len(strings.Fields(m.run("get", "--prefix", "/many/", "--keys-only")))
}

// awaitMidway waits until the page shows that a revert has written some of its keys.
func (p *page) awaitMidway() {
	p.t.Helper()
	midway := regexp.MustCompile(`: [1-9][\d,]* of [\d,]+ keys done`)
	p.await("the progress", func() bool { return midway.MatchString(p.text()) })
}

// throttleLimit is the size of a few transactions of a revert.
const throttleLimit = 40_000

func TestRevert_survivesReload(t *testing.T) {
	const keys = 20_000
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	place := m.deleteMany(keys)
	slow := startThrottle(t, m, throttleLimit)
	p := openConsole(t, slow.consoleLink(), place)

	p.click("button", "revert to this revision")
	p.confirmRevert("20,000 keys")
	p.awaitMidway()
	p.do(chromedp.Reload())
	p.awaitMidway()

	slow.release()
	p.awaitText("reverted 20,000 keys with the prefix /many/")
	if count := m.countMany(); count != keys {
		t.Errorf("%d keys are back", count)
	}

	p.do(chromedp.Reload())
	p.awaitText("reverted 20,000 keys", "undo the revert")
	p.click("button", "^dismiss$")
	p.awaitNoText("Reverted")
	p.assertNoErrors()
}

// The terminal and the page both report a revert that the end of the command has interrupted, and how to finish it.
func TestRevert_commandStopped(t *testing.T) {
	const keys = 2000
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	place := m.deleteMany(keys)
	slow := startThrottle(t, m, throttleLimit)
	console := testproc.Launch(t, "console", t.TempDir(), conclave(t, slow.consoleArgs()...)...)
	p := openConsole(t, awaitMatch(console, linkPattern), place)

	p.click("button", "revert to this revision")
	p.confirmRevert("2,000 keys")
	p.awaitMidway()
	if err := console.Signal(syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	if code := console.AwaitExit(time.Minute); code != 1 {
		t.Errorf("exit code %d: %s", code, console.Output())
	}

	resume := awaitMatch(console, `(?s)is incomplete: it was interrupted after at least \d+ of 2000 keys.*\n\s*conclave (.*)\n`)
	p.awaitText("the revert may be incomplete", resume)

	slow.release()
	testproc.Run(t, "", conclave(t, append(strings.Fields(resume), "--yes")...)...)
	if count := m.countMany(); count != keys {
		t.Errorf("%d keys are back after %s", count, resume)
	}
}

func TestRevert_appliesToThePrefixShown(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.run("put", "/app/web/color", "old")
	m.run("put", "/app/db/size", "old")
	target := m.currentRevision()
	m.run("put", "/app/web/color", "new")
	m.run("put", "/app/db/size", "new")

	p := openConsole(t, m.consoleLink(), "keys?prefix=/app/&rev="+target)
	p.awaitText("revert to this revision")
	p.fill("searchbox", "key prefix", "/app/web/")
	p.click("button", "revert to this revision")
	p.confirmRevert("1 key")
	p.awaitText("reverted 1 key with the prefix /app/web/")
	m.assertPairs("/app/", "/app/db/size new /app/web/color old")

	p.fill("searchbox", "name contains", "color")
	p.click("button", "^find$")
	p.awaitNoText("Revert to this revision") // a search shows only some of the keys
	p.assertNoErrors()
}

func TestRevert_undoKeepsOtherWrites(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.run("put", "/app/a", "old")
	m.run("put", "/app/b", "old")
	target := m.currentRevision()
	m.run("put", "/app/a", "new")
	m.run("put", "/app/b", "new")

	p := openConsole(t, m.consoleLink(), "keys?prefix=/app/&rev="+target)
	p.click("button", "revert to this revision")
	p.awaitText("change 2")
	m.run("put", "/app/before", "theirs")
	p.confirmRevert("2 keys")
	p.awaitText("reverted 2 keys")
	m.run("put", "/app/b", "theirs")
	m.run("put", "/app/later", "theirs")

	p.click("button", "undo the revert")
	p.awaitText("skip /app/b (changed after the preview)")
	p.confirmRevert("1 key")
	p.awaitText("reverted 1 key")
	m.assertPairs("/app/", "/app/a new /app/b theirs /app/before theirs /app/later theirs")
	p.assertNoErrors()
}

func TestRevert_noUndoAfterConcurrentWrite(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	place := m.deleteMany(2000)
	slow := startThrottle(t, m, throttleLimit)
	p := openConsole(t, slow.consoleLink(), place)

	p.click("button", "revert to this revision")
	p.confirmRevert("2,000 keys")
	p.awaitMidway()
	m.run("put", "/many/theirs", "value")
	slow.release()

	p.awaitText("reverted 2,000 keys", "there is no undo")
	if p.hasElement("button", "undo") {
		t.Error("the undo would delete another client's key")
	}
	p.assertNoErrors()
}

func TestRevert_undoDespiteWritesElsewhere(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	place := m.deleteMany(2000)
	slow := startThrottle(t, m, throttleLimit)
	p := openConsole(t, slow.consoleLink(), place)

	p.click("button", "revert to this revision")
	p.confirmRevert("2,000 keys")
	p.awaitMidway()
	m.run("put", "/elsewhere", "value")
	slow.release()

	p.click("button", "^undo the revert$")
	p.confirmRevert("2,000 keys")
	p.awaitText("deleted 2,000")
	if got := m.run("get", "--prefix", "/", "--keys-only"); got != "/elsewhere" {
		t.Errorf("after the undo, the keys are %.200q", got)
	}
	p.assertNoErrors()
}

// addWriter adds a user with the password "pw", who may read and write one prefix.
func (m *member) addWriter(name, prefix string) {
	m.t.Helper()
	m.run("user", "add", name+":pw")
	m.run("role", "add", name)
	m.run("role", "grant-permission", "--prefix", name, "readwrite", prefix)
	m.run("user", "grant-role", name, name)
}

// The console has root's certificate, and another user signs in at the page.
func TestRevert_belongsToTheSignedInUser(t *testing.T) {
	m, _ := newAuthority(t).launchMember()
	m.addWriter("eve", "/eve/")
	target := m.currentRevision()
	m.run("put", "/eve/a", "new")
	m.run("put", "/secret/a", "new")

	p := openConsole(t, m.consoleLink(), "keys?prefix=/secret/&rev="+target)
	p.click("button", "revert to this revision")
	p.confirmRevert("1 key")
	p.awaitText("reverted 1 key with the prefix /secret/")

	switchToEve := func() {
		p.click("button", "switch user")
		p.signInAs("eve", "pw")
		p.awaitText("sign out")
	}
	switchToEve()
	p.goToPlace("keys?prefix=/eve/&rev=" + target)
	p.click("button", "revert to this revision")
	p.awaitText("delete /eve/a")
	if strings.Contains(p.text(), "/secret/") {
		t.Errorf("eve sees root's revert:\n%s", p.text())
	}

	m.run("role", "grant-permission", "--prefix", "eve", "read", "/eve/")
	p.confirmRevert("1 key")
	p.awaitText("the revert is incomplete", "permission denied")
	m.assertPairs("/eve/", "/eve/a new")

	p.click("button", "sign out")
	p.awaitText("reverted 1 key with the prefix /secret/")
	if strings.Contains(p.text(), "incomplete") {
		t.Errorf("root sees eve's revert:\n%s", p.text())
	}

	switchToEve()
	p.awaitText("the revert is incomplete")
}

func TestRevert_memberShowsTheCommand(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.run("put", "/app/web/color", "old")
	target := m.currentRevision()
	m.run("put", "/app/web/color", "new")
	m.run("put", "/app/other", "new")

	p := sharedBrowser(t).open(t, m.url+"/console/#keys?prefix=/app/&rev="+target)
	p.awaitText("run this command")
	p.fill("searchbox", "key prefix", "/app/web/")
	p.awaitText("--prefix /app/web/")
	if p.hasElement("button", "revert") {
		t.Error("a member's console has a button to revert")
	}

	line := strings.Fields(eval[string](p, `document.querySelector('.command code').textContent`))
	testproc.Run(t, "", conclave(t, append(line[1:], "--yes")...)...)
	m.assertPairs("/app/", "/app/other new /app/web/color old")
	p.assertNoErrors()
}

func kubernetesJSON(apiVersion, kind, name, rest string) string {
	return fmt.Sprintf(`{"apiVersion":%q,"kind":%q,"metadata":{"name":%q,"uid":"uid-%[3]s"}%s}`, apiVersion, kind, name, rest)
}

// planCase is a prefix, with its commands before and after the target revision.
type planCase struct {
	name, prefix  string
	before, after [][]string
	user          string // root if empty
	compact       bool
	want          []string // the beginnings of the plan's lines
	refusal       string   // of both
	commandOnly   bool
}

func planCases(lease string) []planCase {
	pool := func(cidr string) string {
		return kubernetesJSON("projectcalico.org/v3", "IPPool", "default", `,"spec":{"cidr":"`+cidr+`"}`)
	}
	const poolKey = "/calico/resources/v3/projectcalico.org/ippools/default"
	const claimKey = "/registry/persistentvolumeclaims/shop/orders"
	const configKey = "/registry/configmaps/shop/web"

	return []planCase{
		{name: "creates, changes and deletes", prefix: "/app/",
			before: [][]string{{"put", "/app/a", "1"}, {"put", "/app/b", "1"}, {"put", "/app/same", "1"}},
			after:  [][]string{{"del", "/app/a"}, {"put", "/app/b", "2"}, {"put", "/app/c", "2"}, {"put", "/apple", "2"}},
			want:   []string{"delete /app/c", "create /app/a", "change /app/b"}},
		{name: "leases", prefix: "/locks/",
			before: [][]string{{"put", "/locks/old", "1", "--lease", lease}},
			after:  [][]string{{"del", "/locks/old"}, {"put", "/locks/new", "2", "--lease", lease}, {"put", "/locks/plain", "2"}},
			want:   []string{"delete /locks/plain", "skip /locks/new (", "skip /locks/old ("}},
		{name: "binary keys", prefix: "/bin\xff",
			before: [][]string{{"put", "/bin\xff\x01", "1"}},
			after:  [][]string{{"put", "/bin\xff\x01", "\xfe"}, {"put", "/bin\xff\xff", "2"}, {"put", "/bio", "2"}},
			want:   []string{`delete /bin\xff\xff`, `change /bin\xff\x01`}},
		{name: "limited permissions", prefix: "/eve/", user: "eve",
			after: [][]string{{"put", "/eve/a", "2"}},
			want:  []string{"delete /eve/a"}},
		{name: "Calico", prefix: "/calico/",
			before: [][]string{{"put", poolKey, pool("10.0.0.0/16")}},
			after:  [][]string{{"put", poolKey, pool("10.1.0.0/16")}},
			want:   []string{"change " + poolKey}},
		{name: "Kubernetes", prefix: "/registry/", commandOnly: true,
			before: [][]string{
				{"put", "/registry/namespaces/shop", kubernetesJSON("v1", "Namespace", "shop", "")},
				{"put", configKey, kubernetesJSON("v1", "ConfigMap", "web", "")},
			},
			after: [][]string{{"del", configKey}, {"put", claimKey, kubernetesJSON("v1", "PersistentVolumeClaim", "orders", `,"spec":{"volumeName":"pv1"}`)}},
			want:  []string{"create " + configKey, "skip " + claimKey + " ("}},
		{name: "compacted", prefix: "/old/", compact: true,
			after:   [][]string{{"put", "/old/a", "2"}},
			refusal: "required revision has been compacted"},
	}
}

// commandPlan returns the keys that conclave revert lists, as the page writes them.
func commandPlan(output string) (lines []string) {
	for _, found := range regexp.MustCompile(`(?m)^(create|change|delete|skip) +(\S+)(.*)$`).FindAllStringSubmatch(output, -1) {
		lines = append(lines, found[1]+" "+strings.Trim(found[2], `"`)+found[3])
	}
	return lines
}

func TestRevert_samePlanAsTheCommand(t *testing.T) {
	m, _ := newAuthority(t).launchMember()
	m.addWriter("eve", "/eve/")
	lease := strings.Fields(m.run("lease", "grant", "600"))[1]
	asRoot := openConsole(t, m.consoleLink(), "keys")

	for _, c := range planCases(lease) {
		t.Run(c.name, func(t *testing.T) {
			m := *m
			m.t = t
			for _, args := range c.before {
				m.run(args...)
			}
			target := m.currentRevision()
			for _, args := range c.after {
				m.run(args...)
			}

			var login []string
			p := asRoot
			p.t = t
			if c.user != "" {
				login = []string{"--user", c.user + ":pw"}
				p = openConsole(t, m.consoleLink(login...), "keys")
			}
			p.goToPlace("keys?rev=" + target + "&prefix=" + strings.Trim(strconv.Quote(c.prefix), `"`))
			p.awaitText("viewing keys at revision "+target, "revert to this revision")
			if c.compact {
				m.run("compaction", m.currentRevision())
			}

			p.click("button", "revert to this revision")
			args := slices.Concat(m.clientFlags, login, []string{"revert", "--dry-run", "--to-rev", target, "--prefix", c.prefix})
			output, err := testproc.Try("", "", conclave(t, args...)...)
			if c.refusal != "" {
				p.awaitText("cannot read revision "+target, c.refusal)
				if err == nil || !strings.Contains(output+err.Error(), c.refusal) {
					t.Errorf("the command: %v\n%s", err, output)
				}
				return
			}

			p.awaitText(c.want...)
			shown := eval[[]string](p, `Array.from(document.querySelectorAll('.named li'), item => item.textContent)`)
			if listed := commandPlan(output); !slices.Equal(shown, listed) || !slices.EqualFunc(shown, c.want, strings.HasPrefix) {
				t.Errorf("the page shows %q, want %q; the command: %v\n%s", shown, c.want, err, output)
			}

			if c.commandOnly {
				p.awaitText("read-only in the console", "revert --to-rev "+target+" --prefix "+c.prefix)
			} else {
				p.awaitText(regexp.MustCompile(`--preview-rev \d+ --preview-id \w+`).FindString(output) + " --prefix") // the same bytes
			}
			if p.hasElement("dialog", "^revert") == c.commandOnly {
				t.Errorf("only the command may apply the plan: %t; the page shows:\n%s", c.commandOnly, p.text())
			}
			p.assertNoErrors()
		})
	}
}
