package console_test

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
)

// editKey opens the editor of a key that has no special characters.
func (p *page) editKey(key string) {
	p.t.Helper()
	eval[string](p, `location.hash = '#keys?key=`+key+`'`)
	p.await("the key "+key, func() bool { return p.hasElement("heading", "^"+key+"$") })
	p.click("button", "^edit$")
	p.await("the editor", func() bool { return p.hasElement("textbox", "^value$") })
}

// selectInEditor selects a part of the editor's text, in which each line end is one character.
func (p *page) selectInEditor(start, end int) {
	p.t.Helper()
	p.callOn("textbox", "^value$", fmt.Sprintf(`function() { this.focus(); this.setSelectionRange(%d, %d); return true; }`, start, end))
}

// shortcut has the browser run an editing command, such as paste, as it does for a key combination.
func (p *page) shortcut(command string) {
	p.t.Helper()
	if _, err := chromedp.Call(p.ctx, input.DispatchKeyEvent, input.DispatchKeyEventParams{Type: "keyDown", Commands: []string{command}}); err != nil {
		p.t.Fatal(err)
	}
}

// paste pastes plain text through the clipboard, as if another program had copied it.
func (p *page) paste(text string) {
	p.t.Helper()
	eval[bool](p, `addEventListener('copy', event => {
		event.clipboardData.setData('text/plain', `+strconv.Quote(text)+`);
		event.preventDefault();
		event.stopPropagation();
	}, {once: true, capture: true}) ?? true`)
	p.shortcut("copy")
	p.shortcut("paste")
}

// An edit changes only the bytes that the user has touched.
func TestEditor_storesWhatWasTyped(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	p := sharedBrowser(t).open(t, m.url+"/console/#keys")
	typing := func(keys string) func() { return func() { p.do(chromedp.KeyEvent(keys)) } }
	pasting := func(text string) func() { return func() { p.paste(text) } }

	for i, c := range []struct {
		name, before string
		start, end   int
		edit         func()
		want         string
	}{
		{"backslashes beside CRLF", "{\r\n\"p\": \"\"\r\n}", 8, 8, typing(`C:\\new`), "{\r\n\"p\": \"C:\\\\new\"\r\n}"},
		{"backslashes beside a no-break space", "{\"p\": \"\u00a0\"}", 8, 8, typing(` C:\\new`), "{\"p\": \"\u00a0 C:\\\\new\"}"},
		{"a BOM and mixed line ends", "\ufeffa\rb\r\nc\n\r\n", 4, 4, typing(`\x41`), "\ufeffa\rb\\x41\r\nc\n\r\n"},
		{"Enter in a line", "a\r\nb\r\n", 1, 1, typing("\rx"), "a\r\nx\r\nb\r\n"},
		{"Enter in the last line", "a\r\nb", 3, 3, typing("\rx"), "a\r\nb\r\nx"},
		{"Backspace among empty lines", "a\n\r\n\nb", 3, 3, typing("\b"), "a\n\nb"},
		{"pasted CRLF", "", 0, 0, pasting("a\r\nb\rc\n"), "a\r\nb\rc\n"},
		{"only the line ends replaced", "a\r\nb\r\n", 0, 4, pasting("a\nb\n"), "a\nb\n"},
		{"cut and paste", "a\r\nb\n", 0, 2, func() { p.shortcut("cut"); p.selectInEditor(2, 2); p.shortcut("paste") }, "b\na\r\n"},
		{"undo", "a\rb\r\nc\n", 0, 6, func() { typing("\b")(); p.shortcut("undo"); p.selectInEditor(0, 0); typing("x")() }, "xa\rb\r\nc\n"},
		{"Format JSON", "{\"a\":1}\r\n", 0, 0, func() { p.click("button", "^format json$") }, "{\r\n  \"a\": 1\r\n}\r\n"},
		{"escapes on request", "a\\\r\n", 0, 0, func() { p.click("button", "^escaped$"); p.selectInEditor(0, 0); typing(`\x00`)() }, "\x00a\\\r\n"},
	} {
		key := fmt.Sprint("key", i)
		m.set(key, c.before)
		p.editKey(key)
		p.selectInEditor(c.start, c.end)
		c.edit()
		p.click("button", "^save$")
		p.awaitText("saved at revision")
		if got := m.value(key); got != c.want {
			t.Errorf("%s: stored %q, want %q", c.name, got, c.want)
		}
	}
	p.assertNoErrors()
}

func TestEditor_storesNameAsTyped(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	p := sharedBrowser(t).open(t, m.url+"/console/#keys?prefix=")
	create := func(want string) {
		t.Helper()
		p.fill("textbox", "^value$", "created")
		p.click("button", "^create key$")
		p.await("the new key", func() bool { return p.hasElement("button", "^edit$") })
		if got := m.value(want); got != "created" {
			t.Errorf("%q is %q; the keys are:\n%s", want, got, m.run("get", "--prefix", "", "--keys-only"))
		}
	}

	p.click("button", "^new key$")
	p.fill("textbox", "^key$", `C:\\new\x41`)
	create(`C:\\new\x41`)

	p.click("button", "^new key$")
	p.click("checkbox", "use escapes")
	p.fill("textbox", "^key$", `a\n`)
	p.click("button", "^create key$")
	p.awaitText("invalid escape in the key")
	p.fill("textbox", "^key$", `a\x00\\`)
	create("a\x00\\")

	eval[string](p, `location.hash = '#keys?prefix=/%5Cxff/'`)
	p.awaitText(`no keys with the prefix /\xff/`)
	p.click("button", "^new key$")
	p.fill("textbox", "^key$", `\x41`)
	create("/\xff/\\x41")
	p.assertNoErrors()
}

func TestKeys_spacesVisible(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.set(" /app/a ", "x")
	p := sharedBrowser(t).open(t, m.url+"/console/#keys?prefix=")
	p.awaitText(`\x20/`)

	p.fill("searchbox", "key prefix", " /app/")
	p.awaitText(`easy to miss: \x20/app/`, `a\x20`)
	p.click("link", `^a.+x20$`)
	p.awaitText(`\x20/app/a\x20`)

	p.click("button", "^new key$")
	p.fill("textbox", "^key$", "/app/b ")
	p.awaitText(`easy to miss: /app/b\x20`)

	p.click("button", "delete these keys")
	p.awaitText(`prefix \x20/app/ will be deleted`, `--prefix ' /app/'`)
	p.assertNoErrors()
}
