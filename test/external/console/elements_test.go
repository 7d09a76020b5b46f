package console_test

import (
	"context"
	"regexp"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/dom"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
)

// Elements are located as a screen reader identifies them: by role and name. name is a case-insensitive
// regular expression.

// findAll returns the elements with a role and a name.
func (p *page) findAll(role, name string) []cdp.BackendNodeID {
	ctx, cancel := context.WithTimeout(p.ctx, testTimeout)
	defer cancel()

	root, err := chromedp.Call(ctx, dom.GetDocument, dom.GetDocumentParams{})
	if err != nil {
		return nil // there is no document during navigation
	}
	found, err := chromedp.Call(ctx, accessibility.QueryAXTree, accessibility.QueryAXTreeParams{NodeID: root.Root.NodeID, Role: role})
	if err != nil {
		return nil
	}

	want := regexp.MustCompile("(?i)" + name)
	var ids []cdp.BackendNodeID
	for _, n := range found.Nodes {
		if !n.Ignored && n.Name != nil && want.MatchString(unquote(n.Name)) {
			ids = append(ids, n.BackendDOMNodeID)
		}
	}
	return ids
}

func unquote(v *accessibility.Value) string {
	text := string(v.Value)
	if len(text) >= 2 && text[0] == '"' {
		return text[1 : len(text)-1]
	}
	return text
}

func (p *page) hasElement(role, name string) bool { return len(p.findAll(role, name)) > 0 }

// callOn calls a JavaScript function on the matching elements, and retries until one call neither throws nor returns false.
func (p *page) callOn(role, name, function string) {
	p.t.Helper()
	p.await("a "+role+" named "+name, func() bool {
		for _, id := range p.findAll(role, name) {
			object, err := chromedp.Call(p.ctx, dom.ResolveNode, dom.ResolveNodeParams{BackendNodeID: id})
			if err != nil {
				continue // the element was rendered again meanwhile
			}
			yes := true
			r, err := chromedp.Call(p.ctx, runtime.CallFunctionOn, runtime.CallFunctionOnParams{
				ObjectID: object.Object.ObjectID, FunctionDeclaration: function, UserGesture: &yes, ReturnByValue: &yes})
			if err == nil && r.ExceptionDetails == nil && string(r.Result.Value) != "false" {
				return true
			}
		}
		return false
	})
}

// click waits for an element that can be clicked, and clicks it.
func (p *page) click(role, name string) {
	p.t.Helper()
	p.callOn(role, name, `function() {
		if (this.disabled || !this.isConnected || this.ariaBusy || this.form?.ariaBusy) return false;
		this.focus();
		this.click();
		return true;
	}`)
}

// fill replaces the contents of a field, as if the user had typed.
func (p *page) fill(role, name, text string) {
	p.t.Helper()
	p.callOn(role, name, `function() { if (this.disabled) return false; this.focus(); this.select?.(); return true; }`)
	if text == "" {
		p.do(chromedp.KeyEvent("\b"))
		return
	}
	if _, err := chromedp.Call(p.ctx, input.InsertText, input.InsertTextParams{Text: text}); err != nil {
		p.t.Fatal(err)
	}
}
