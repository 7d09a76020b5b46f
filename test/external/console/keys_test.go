package console_test

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"
)

var manyKeys = flag.Int("keys", 1_000_000, "keys of the cluster that is browsed")

// However large a directory is, its first rows wait for one response, which has a page of names and no values.
func TestKeys_firstPageOfMany(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.put(*manyKeys, func(i int) (string, string) { return fmt.Sprintf("/many/%07d", i), "value" })
	p := sharedBrowser(t).open(t, m.url+"/console/#cluster")
	p.awaitText("m1")

	work := eval[struct{ Responses, Keys, Values, Milliseconds int }](p, `new Promise(done => {
		const main = document.querySelector('main'), send = fetch, began = performance.now();
		const work = {Responses: 0, Keys: 0, Values: 0};
		fetch = async (url, request) => {
			const response = await send(url, request);
			if (!url.startsWith('/v3/kv/')) return response;
			const text = await response.clone().text();
			work.Responses++;
			work.Keys += text.split('"key":').length - 1;
			work.Values += text.split('"value":').length - 1;
			return response;
		};
		new MutationObserver(() => {
			if (main.querySelectorAll('li a.key').length >= 20) done({...work, Milliseconds: Math.round(performance.now() - began)});
		}).observe(main, {childList: true, subtree: true});
		location.hash = '#keys?prefix=/many/';
	})`)

	t.Logf("%d keys: the first page took %d ms", *manyKeys, work.Milliseconds)
	if work.Responses != 1 || work.Keys < 20 || work.Keys > 100 || work.Values > 0 {
		t.Errorf("the first page waited for %+v", work)
	}
	p.assertNoErrors()
}

func TestKeys_editConflict(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.run("put", "/config/limit", "10")
	p := sharedBrowser(t).open(t, m.url+"/console/#keys?key=/config/limit")

	p.click("button", "^(edit|change)")
	m.run("put", "/config/limit", "20")
	p.fill("textbox", "^value$", "30")
	p.click("button", "^save")
	p.awaitText("another client changed this key")
	if got := m.run("get", "/config/limit", "--print-value-only"); got != "20" {
		t.Errorf("the console overwrote a concurrent change: %q", got)
	}

	p.click("button", "overwrite with mine")
	p.await("the value to be written", func() bool { return m.run("get", "/config/limit", "--print-value-only") == "30" })
	p.assertNoErrors()
}

func TestKeys_deletionUndone(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	for i := range 5 {
		m.run("put", fmt.Sprintf("/app/%d", i), fmt.Sprint("value ", i))
	}

	p := openConsole(t, m.consoleLink(), "keys?prefix=/app/")
	p.click("button", "delete these keys")
	p.awaitText("/app/4", "to confirm")
	p.fill("textbox", "cluster name", eval[string](p, `document.querySelector('dialog label b').textContent`))
	p.click("button", "^delete 5 keys")
	p.awaitText("deleted 5 keys")
	if left := m.run("get", "--prefix", "/app/", "--keys-only"); left != "" {
		t.Fatalf("left after the deletion: %s", left)
	}

	p.click("link", "view or restore the deleted keys")
	p.click("button", "revert to this revision")
	p.awaitText("create 5, change 0 and delete 0 keys")
	p.confirmRevert("5 keys")
	p.awaitText("reverted 5 keys")
	if got := m.run("get", "/app/3", "--print-value-only"); got != "value 3" {
		t.Errorf("after the undo, got %q", got)
	}
	p.assertNoErrors()
}

// A revert to a time leaves alone the keys with leases and those that changed after the preview.
func TestKeys_revertToTime(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady().awaitRevisionTimes()
	p := openConsole(t, m.consoleLink(), "keys?prefix=/app/")
	for _, key := range []string{"changed", "deleted", "raced", "same"} {
		m.run("put", "/app/"+key, "old")
	}

	target := time.Now().Unix()
	p.await("the next second", func() bool { return time.Now().Unix() > target })
	m.run("put", "/app/changed", "new")
	m.run("put", "/app/raced", "new")
	m.run("put", "/app/created", "new")
	m.run("del", "/app/deleted")
	m.run("put", "/app/leased", "new", "--lease", strings.Fields(m.run("lease", "grant", "600"))[1])

	p.click("button", "^revisions$")
	choose := func(second int64) {
		eval[string](p, fmt.Sprintf(`document.querySelector('[type=datetime-local]').value =
			new Date(%[1]d000 - new Date(%[1]d000).getTimezoneOffset() * 60000).toISOString().slice(0, 19)`, second))
		p.click("button", "show at this time")
	}

	choose(target + 600)
	p.awaitText("in the future")
	choose(target - 600)
	p.awaitText("the earliest available time is")

	choose(target)
	p.awaitText("viewing keys at revision 5, written at 20")
	p.click("button", "revert to this revision")
	p.awaitText("revision 5 of 20", "create 1, change 2 and delete 1 key", "delete /app/created", "skipping 1 key (has or had a lease)")

	m.run("put", "/app/raced", "newest")
	p.confirmRevert("4 keys")
	p.awaitText("reverted 3 keys", "skip /app/raced (changed after the preview)", "undo the revert")
	want := "/app/changed old /app/deleted old /app/leased new /app/raced newest /app/same old"
	if got := strings.Join(strings.Fields(m.run("get", "--prefix", "/app/")), " "); got != want {
		t.Errorf("after the revert: %s, want %s", got, want)
	}

	p.click("button", "revert to this revision")
	p.awaitText("create 0, change 1 and delete 0 keys")
	m.run("put", "/app/raced", "again")
	p.confirmRevert("1 key")
	if p.awaitText("reverted 0 keys"); p.hasElement("button", "undo") {
		t.Error("a revert that wrote nothing offers an undo")
	}
	p.assertNoErrors()
}

func TestKeys_leaderLost(t *testing.T) {
	members := launchMembers(t, 3, "http", nil)
	for _, m := range members {
		m.awaitReady()
	}

	leader := 0
	for i, m := range members {
		var s struct {
			Leader string `json:"leader"`
			Header struct {
				Member string `json:"member_id"`
			} `json:"header"`
		}
		if err := m.post("maintenance/status", map[string]any{}, &s); err != nil {
			t.Fatal(err)
		}
		if s.Leader == s.Header.Member {
			leader = i
		}
	}

	follower := members[(leader+1)%3]
	p := sharedBrowser(t).open(t, follower.url+"/console/#keys?prefix=/live/")
	p.awaitText("no keys with the prefix")

	members[leader].kill()
	follower.awaitReady()
	p.await("a write with the new leader", func() bool {
		// The key is /live/one, in base64.
		return follower.post("kv/put", map[string]string{"key": "L2xpdmUvb25l", "value": "MQ=="}, nil) == nil
	})
	p.await("the new key on the page", func() bool { return p.hasElement("link", "one") })
	p.assertNoErrors()
}
