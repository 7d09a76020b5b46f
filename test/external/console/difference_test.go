package console_test

import (
	"fmt"
	"strings"
	"testing"
)

// The history shows every difference, or says what it omits.
func TestHistory_everyDifference(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	p := sharedBrowser(t).open(t, m.url+"/console/#keys")
	lines := strings.Repeat("0123456789abcde\n", 20000)
	line := strings.Repeat("x", 300000)

	for i, c := range []struct {
		old, now string
		want     []string
	}{
		{lines + "old", lines + "new", []string{"- old", "+ new"}},
		{line + "old", line + "new", []string{"xold", "xnew", "299,900 characters not shown"}},
		{"\xff" + line + "\x01", "\xff" + line + "\x02", []string{`x\x01`, `x\x02`}},
		{`{"a":1}`, `{"a": 1}`, []string{`+ {"a":·1}`, "differ only in whitespace"}},
		{`{"a":1}`, "{\"a\":1}\r\n", []string{`+ {"a":1}\x0d`, "differ only in whitespace"}},
		{`{"a":1}`, `{"a": 2}`, []string{`+   "a": 2`, "formatted as JSON"}},
		{`\x0d`, "\r", []string{`- \\x0d`, `+ \x0d`}},
		{strings.Repeat("a\n", 1500), strings.Repeat("b\n", 1500), []string{"omits 1,000 changed lines"}},
		{"same", "same", []string{"the value is unchanged"}},
	} {
		key := fmt.Sprint("key", i)
		m.set(key, c.old)
		m.set(key, c.now)
		eval[string](p, `location.hash = '#keys?past=1&key=`+key+`'`)
		p.await("the key "+key, func() bool { return p.hasElement("heading", "^"+key+"$") })
		p.awaitText(c.want...)
	}
	p.assertNoErrors()
}

func TestEditor_conflictInWhitespace(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.set("config", `{"a":1}`)
	p := sharedBrowser(t).open(t, m.url+"/console/#keys")

	p.editKey("config")
	p.fill("textbox", "^value$", `{"a": 2}`)
	m.set("config", `{"a":2}`)
	p.click("button", "^save$")
	p.awaitText("overwrite with mine", `- {"a":2}`, `+ {"a":·2}`)

	p.fill("textbox", "^value$", `{"a": 3}`)
	p.await("the outdated comparison to disappear", func() bool { return !p.hasElement("button", "overwrite with mine") })
	p.assertNoErrors()
}
