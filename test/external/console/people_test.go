package console_test

import (
	"strings"
	"testing"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// tabTo presses Tab until the element with this text or label has the focus.
func (p *page) tabTo(name string) {
	p.t.Helper()
	for range 80 {
		p.do(chromedp.KeyEvent("\t"))
		focused := eval[string](p, `(e => e.getAttribute('aria-label') ?? (e.labels?.[0]?.textContent || e.textContent))(document.activeElement).trim()`)
		if strings.EqualFold(focused, name) {
			if eval[string](p, `getComputedStyle(document.activeElement).outlineStyle`) == "none" {
				p.t.Errorf("%q has no visible focus indicator", name)
			}
			return
		}
	}
	p.t.Fatalf("Tab never focuses %q; the page shows:\n%s", name, p.text())
}

// A key is found, changed and deleted without a mouse.
func TestKeyboard_alone(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.run("put", "/app/colour", "green")
	m.run("put", "/app/size", "10")
	p := sharedBrowser(t).open(t, m.url+"/console/")
	p.awaitText("m1")

	p.tabTo("Keys")
	p.do(chromedp.KeyEvent("\r"))
	p.awaitText("colour", "size")

	p.tabTo("colour")
	p.do(chromedp.KeyEvent(kb.ArrowDown))
	if focused := eval[string](p, `document.activeElement.textContent`); focused != "size" {
		t.Errorf("the arrow key moved the focus to %q", focused)
	}

	p.do(chromedp.KeyEvent("\r"))
	p.awaitText("version")

	p.tabTo("Edit")
	p.do(chromedp.KeyEvent("\r"))
	p.await("the value to have the focus", func() bool { return eval[string](p, `document.activeElement.value ?? ''`) == "10" })
	p.do(chromedp.KeyEvent("1")) // at the end or at the beginning
	p.tabTo("Save")
	p.do(chromedp.KeyEvent("\r"))
	p.awaitText("saved at revision")
	if got := m.run("get", "/app/size", "--print-value-only"); got != "110" && got != "101" {
		t.Errorf("saved %q", got)
	}

	p.tabTo("Delete these keys")
	p.do(chromedp.KeyEvent("\r"))
	p.awaitText("to confirm")
	p.do(chromedp.KeyEvent(kb.Escape))
	p.await("Escape to close the dialog", func() bool { return !p.hasElement("dialog", "") })
	p.assertNoErrors()
}

// interactiveRoles lists the roles of interactive elements, which need an accessible name.
var interactiveRoles = []string{"button", "link", "textbox", "searchbox", "combobox", "checkbox", "slider", "spinbutton", "dialog", "image"}

// Every view has its landmarks and one heading, and every interactive element has an accessible name.
func TestViews_named(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.withReaders()
	m.run("put", "/config/x", `{"a": 1}`)
	m.run("lease", "grant", "600")

	b := sharedBrowser(t)
	for _, view := range []string{"cluster", "keys?prefix=/config/&key=/config/x", "keys?prefix=/config/&key=/config/x&past=1", "keys?prefix=/config/&rev=2",
		"keys?report=sizes", "keys?report=changes", "leases", "access", "certificates", "backups", "audit"} {
		p := b.open(t, m.url+"/console/#"+view)
		p.await(view+" to load", func() bool {
			return p.hasElement("heading", "") && p.hasElement("navigation", "console") && p.hasElement("main", "") && !strings.Contains(p.text(), "Loading")
		})

		tree, err := chromedp.Call(p.ctx, accessibility.GetFullAXTree, accessibility.GetFullAXTreeParams{})
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range tree.Nodes {
			if n.Ignored || n.Role == nil {
				continue
			}
			for _, role := range interactiveRoles {
				if unquote(n.Role) == role && (n.Name == nil || strings.TrimSpace(unquote(n.Name)) == "") {
					t.Errorf("%s: a %s has no name", view, role)
				}
			}
		}

		if n := eval[int](p, `document.querySelectorAll('h1').length`); n != 1 {
			t.Errorf("%s: got %d top-level headings, want 1", view, n)
		}
		if lang := eval[string](p, `document.documentElement.lang`); lang != "en" {
			t.Errorf("the language is %q", lang)
		}
		p.assertNoErrors()
	}
}
