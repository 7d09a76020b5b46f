package console_test

import (
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

// clickMouse sends one click of a series to a point of the window.
func (p *page) clickMouse(point []float64, count int) {
	p.t.Helper()
	p.do(chromedp.MouseClickXY(point[0], point[1], chromedp.ClickCount(count)))
}

func TestActions_once(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	p := sharedBrowser(t).open(t, m.url+"/console/#backups")
	p.awaitText("not configured")

	// The action of the first button takes until finish is called. Then another button takes its place.
	point := eval[[]float64](p, `import('./ui.js').then(({h, show}) => {
		window.ran = [];
		const main = document.querySelector('main');
		const undo = h('button', {onclick: () => ran.push('undo')}, 'Undo');
		const onclick = async () => {
			ran.push('delete');
			await new Promise(resolve => { window.finish = resolve; });
			show(main, undo);
		};
		show(main, h('button', {onclick}, 'Delete'));
		const {left, top} = main.firstChild.getBoundingClientRect();
		return [left + 10, top + 10];
	})`)
	expect := func(want, after string) {
		t.Helper()
		if got := eval[string](p, `ran.join(' ')`); got != want {
			t.Fatalf("after %s, the actions that ran are %q, want %q", after, got, want)
		}
	}

	p.clickMouse(point, 1)
	p.clickMouse(point, 1)
	expect("delete", "a click during the action")

	eval[bool](p, `finish(), true`)
	p.awaitText("undo")
	p.clickMouse(point, 2)
	expect("delete", "the second click of a double click")

	p.clickMouse(point, 1)
	expect("delete undo", "a new click")
	p.assertNoErrors()
}

func TestDialogs_canceledByBack(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.grantLeases(1, 1)
	m.attach("/kept", "", 1)
	p := sharedBrowser(t).open(t, m.url+"/console/#cluster")
	p.click("link", "^leases$")
	p.click("button", "^revoke lease 1$")
	p.typeClusterName()

	eval[bool](p, `history.back(), true`)
	p.awaitText("healthy: 1 of 1")
	if eval[bool](p, `document.querySelector('dialog') !== null`) {
		t.Error("the dialog is still open")
	}
	if !strings.Contains(m.run("get", "/kept"), "/kept") {
		t.Error("the lease was revoked")
	}
	p.assertNoErrors()
}
