package console_test

import (
	"fmt"
	"strings"
	"testing"
)

// awaitElementText waits until the elements that match a selector have a text, with single spaces between all words.
func (p *page) awaitElementText(selector, want string) {
	p.t.Helper()
	p.await(selector+" to be "+want, func() bool {
		texts := eval[[]string](p, `[...document.querySelectorAll('`+selector+`')].map(e => e.innerText)`)
		return strings.Join(strings.Fields(strings.Join(texts, " ")), " ") == want
	})
}

func TestKeys_times(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady().awaitRevisionTimes()
	m.set("/app/a", "1")
	var r struct{ Times []string }
	if err := m.post("conclave/timeline/lookup", map[string]any{"revisions": []int{2}}, &r); err != nil {
		t.Fatal(err)
	}

	p := sharedBrowser(t).open(t, m.url+"/console/#keys?prefix=/app/")
	written := eval[string](p, `new Date(`+r.Times[0]+`000).toLocaleString('sv')`)
	p.awaitElementText(".keys .revision", "revision 2, "+written)

	m.set("/app/a", "2")
	p.awaitText("revision 3, 20")
	p.click("link", "^a$")
	p.awaitText("Created at\nrevision 2\n"+written, "Modified at\nrevision 3\n20")

	p.click("button", "^history$")
	p.awaitElementText(".history li:last-child summary", "Revision 2: created, version 1 "+written)
	p.click("button", "^revisions$")
	p.awaitText("Selected: revision 3, 20")
	p.assertNoErrors()
}

// The changes of a rarely written prefix are found among newer changes of other keys, back to the
// compaction. New changes appear as they happen.
func TestChanges_ofPrefix(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady().awaitRevisionTimes()
	m.set("/app/compacted", "1")
	m.set("/app/a", "1")
	m.set("/app/a", "2")
	for range 110 {
		m.set("/other", "1")
	}
	m.run("del", "/app/a")
	m.run("compaction", "3")

	p := sharedBrowser(t).open(t, m.url+"/console/#keys?prefix=/app/")
	p.click("button", "^recent changes$")
	const rows = ".key-changes :is(.badge, a)"
	p.awaitElementText(rows, "deleted a changed a created a")
	p.awaitText("all changes since revision 3", "earlier revisions are compacted", "revision 115, 20")

	m.set("/app/dir/b", "1")
	p.awaitElementText(rows, "created dir/b deleted a changed a created a")
	p.click("link", "^dir/b$")
	p.awaitText("Revision 116: created")

	eval[string](p, `location.hash = '#keys?prefix=/other&report=changes'`)
	p.awaitText("the newest 100 changes", "revision 114,", "revision 15,")
	if n := eval[int](p, `document.querySelectorAll('.key-changes li').length`); n != 100 {
		t.Errorf("%d changes are listed", n)
	}
	p.assertNoErrors()
}

func TestSizes_perLevel(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.set("/app/big/x", "overwritten")
	m.set("/app/big/x", strings.Repeat("x", 12_490))
	m.set("/app/a", "")
	m.put(3, func(i int) (string, string) { return fmt.Sprint("/app/many/é", i), "12345"[:i+1] })
	m.set("/other", "1")

	p := sharedBrowser(t).open(t, m.url+"/console/#keys?prefix=/app/")
	p.click("button", "^sizes$")
	const rows = ".key-sizes td"
	p.awaitElementText(rows, "big/ 1 12 kB many/ 3 45 B a 1 6 B")
	p.awaitText("13 kB in 5 keys")

	p.click("button", "^keys$")
	p.awaitElementText(rows, "many/ 3 45 B a 1 6 B big/ 1 12 kB")
	p.click("button", "^name$")
	p.awaitElementText(rows, "a 1 6 B big/ 1 12 kB many/ 3 45 B")
	eval[bool](p, `document.querySelector('.key-sizes tr:last-child a').click(), true`)
	p.awaitElementText(rows, "é2 1 16 B é1 1 15 B é0 1 14 B")

	eval[string](p, `location.hash = '#keys?report=sizes'`)
	p.awaitElementText(rows, "/app/ 5 13 kB /other 1 7 B")
	shown := eval[string](p, `[...document.querySelectorAll('.key-sizes tbody tr')].map(({cells: [name, keys, size]}) =>
		[size.firstChild.title.replace(/\D/g, ''), keys.innerText, name.innerText].join(', ')).join('\n')`)
	if printed := m.run("tree", "--sort-by", "size"); !strings.HasPrefix(printed, shown) {
		t.Errorf("the page shows\n%s\nbut conclave tree prints\n%s", shown, printed)
	}
	p.assertNoErrors()
}

// Of many entries, the largest is kept. A page of unexpectedly large values is not read to its end.
func TestSizes_bounded(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.put(2500, func(i int) (string, string) { return fmt.Sprintf("/flat/%04d", i), "" })
	m.set("/flat/0500", "largest")
	p := sharedBrowser(t).open(t, m.url+"/console/#keys?prefix=/flat/&report=sizes&previews=0")
	p.awaitText("25 kB in 2,500 keys", "the first 100 of 2,500 entries")
	p.awaitElementText(".key-sizes tbody tr:first-child", "0500 1 17 B")
	p.assertNoErrors()

	// The second page, of 1,000 keys, is replaced by an endless response.
	p = sharedBrowser(t).openWithScript(t, `const send = fetch; fetch = (url, request) => request.body?.includes('"limit":"1000"') && !window.endless ?
		window.endless = new Response(new ReadableStream({pull: out => out.enqueue(new Uint8Array(1 << 20))})) : send(url, request)`,
		m.url+"/console/#keys?prefix=/flat/&report=sizes&previews=0")
	p.awaitText("25 kB in 2,500 keys")
	if !eval[bool](p, `Boolean(window.endless)`) {
		t.Error("the endless response was not requested")
	}
	p.assertNoErrors()
}
