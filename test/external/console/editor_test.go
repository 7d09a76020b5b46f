package console_test

import (
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

func (m *member) value(key string) string {
	m.t.Helper()
	var got struct{ KVs []struct{ Value []byte } }
	if err := m.post("kv/range", map[string][]byte{"key": []byte(key)}, &got); err != nil {
		m.t.Fatal(err)
	}
	if len(got.KVs) == 0 {
		return "(no key)"
	}
	return string(got.KVs[0].Value)
}

func (m *member) set(key, value string) {
	m.t.Helper()
	if err := m.post("kv/put", map[string][]byte{"key": []byte(key), "value": []byte(value)}, nil); err != nil {
		m.t.Fatal(err)
	}
}

// awaitEditorText waits until the editor contains a text.
func (p *page) awaitEditorText(text string) {
	p.t.Helper()
	p.await("the editor to contain "+text, func() bool { return eval[string](p, `document.querySelector('textarea')?.value ?? ''`) == text })
}

// Save never stores invalid JSON, and the error is on the screen, however small that is.
func TestEditor_invalidJSON(t *testing.T) {
	const original, broken = `{"limit": 10}`, "{\n  \"limit\": 20,\n}"
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.set("/app/config", original)
	p := sharedBrowser(t).open(t, m.url+"/console/#keys?key=/app/config")

	p.click("button", "^edit$")
	p.fill("textbox", "^value$", broken+strings.Repeat("\n", 100))
	for _, size := range [][2]int64{{1280, 500}, {360, 640}} {
		p.do(chromedp.EmulateViewport(size[0], size[1]))
		p.click("button", "^save$")
		p.awaitText("Invalid JSON at line 3, column 1: expected a name in double quotes. Nothing was saved.")
		if !eval[bool](p, `(box => box.top >= 0 && box.bottom <= innerHeight)(document.querySelector('.edit [role=alert]').getBoundingClientRect())`) {
			t.Errorf("the error is outside a screen of %v", size)
		}
	}
	if got := m.value("/app/config"); got != original {
		t.Fatalf("Save stored %q", got)
	}

	p.fill("textbox", "^value$", broken)
	p.click("button", "^save$")
	p.click("button", "^store as plain text")
	p.click("button", "^store invalid json$")
	p.awaitText("saved at revision")
	if got := m.value("/app/config"); got != broken {
		t.Errorf("after the confirmation, the value is %q", got)
	}

	p.click("button", "^new key$")
	p.fill("textbox", "^key$", "/app/new")
	p.fill("textbox", "^value$", `{"a": tru}`)
	p.click("button", "^create key$")
	p.awaitText("line 1, column 7: expected a value. Nothing was saved.")

	for text, want := range map[string]string{
		``: "line 1, column 1: expected a value, but the text ends", `{"a":[1,{}]`: `column 12: expected "," or "}", but`,
		`{"😀" 1}`: `column 6: expected ":"`, `[01]`: `column 3: expected "," or "]"`, `[1]]`: "column 4: expected the end",
		`["a\q"]`: "column 4: invalid escape", "[\"a\n\"]": "line 1, column 4: expected a closing quote",
	} {
		if got := eval[string](p, "import('./valuesyntax.js').then(m => m.jsonError(String.raw`"+text+"`).message)"); !strings.Contains(got, want) {
			t.Errorf("%q: %s; want %s", text, got, want)
		}
	}
	p.assertNoErrors()
}

// An edit survives navigation within the console. Leaving the page and Cancel ask first.
func TestEditor_unsavedChanges(t *testing.T) {
	const leavingAsks = `!dispatchEvent(new Event('beforeunload', {cancelable: true}))`
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.set("/app/first", "old")
	m.set("/app/second", "other")
	p := sharedBrowser(t).open(t, m.url+"/console/#keys?key=/app/first")

	p.click("button", "^edit$")
	if eval[bool](p, leavingAsks) {
		t.Error("leaving the page prompts although nothing has changed")
	}

	p.fill("textbox", "^value$", "draft")
	for _, navigate := range []func(){
		func() { p.click("link", "^second$") },
		func() { eval[any](p, `history.back() ?? true`) },
		func() { p.click("button", "^close$") },
		func() { p.click("button", "^new key$") },
		func() { p.click("button", "^revisions$") },
		func() { p.click("link", "^all keys$") },
		func() { p.click("link", "^leases$"); p.awaitText("locks and elections"); p.click("link", "^keys$") },
	} {
		navigate()
		p.awaitText("you have unsaved changes")
		if !eval[bool](p, leavingAsks) {
			t.Error("leaving the page with unsaved edits does not prompt")
		}
		p.click("button", "^resume /app/first$")
		p.awaitEditorText("draft")
	}

	p.click("button", "^cancel$")
	p.click("button", "^keep editing$")

	// A resumed edit still knows which revision it started from.
	p.click("button", "^close$")
	m.set("/app/first", "theirs")
	p.click("button", "^resume /app/first$")
	p.click("button", "^save$")
	p.awaitText("your change was not saved")
	p.click("button", "^cancel$")
	p.click("button", "^discard changes$")
	p.await("the editor to close", func() bool { return p.hasElement("button", "^edit$") })
	if got := m.value("/app/first"); got != "theirs" || eval[bool](p, leavingAsks) {
		t.Errorf("after discarding, the value is %q, or leaving the page still prompts", got)
	}

	p.click("button", "^new key$")
	p.fill("textbox", "^value$", "new draft")
	p.click("link", "^all keys$")
	p.click("button", "^resume the new key$")
	p.awaitEditorText("new draft")
	p.assertNoErrors()
}

func TestEditor_hex(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.set("blob", "\x00\xffa")
	p := sharedBrowser(t).open(t, m.url+"/console/#keys?key=blob")
	p.awaitText("00000000  00 ff 61")
	p.click("button", "^edit$")
	p.awaitEditorText("00 ff 61")

	p.fill("textbox", "^value$", "00 f 61")
	p.click("button", "^save$")
	p.awaitText("invalid hex at line 1, column 4", "nothing was saved")

	p.fill("textbox", "^value$", "00 FE\n0d0a")
	p.click("button", "^save$")
	p.awaitText("saved at revision")
	if got := m.value("blob"); got != "\x00\xfe\r\n" {
		t.Errorf("saved %q", got)
	}
	p.assertNoErrors()
}
