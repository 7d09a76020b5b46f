package console_test

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// grantLeases grants the leases with the IDs from first to last. The later ones expire later.
func (m *member) grantLeases(first, last int) {
	m.t.Helper()
	const workers = 16
	var wg sync.WaitGroup
	for worker := range workers {
		wg.Go(func() {
			for id := first + worker; id <= last; id += workers {
				if err := m.post("lease/grant", map[string]int{"ID": id, "TTL": 3600 + id}, nil); err != nil {
					m.t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
}

// attach writes a key with a lease.
func (m *member) attach(key, value string, lease int) {
	m.t.Helper()
	testkit.Must(m.t, m.post("kv/put", map[string]any{"key": []byte(key), "value": []byte(value), "lease": lease}, nil))
}

// enqueue writes the key by which the client of a lease waits for a lock or campaigns in an election.
func (m *member) enqueue(name string, lease int, value string) {
	m.t.Helper()
	m.attach(name+"/"+strconv.FormatInt(int64(lease), 16), value, lease)
}

func TestLeases_lockBeyondTheFirstPage(t *testing.T) {
	const leases = 10_000
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.grantLeases(1, leases)
	m.enqueue("nightly", leases, "")

	p := sharedBrowser(t).open(t, m.url+"/console/#leases")
	p.awaitText("nightly", "1 to 100 of 10,000 leases")
	if n, loads := p.countRequests("lease/timetolive"), p.countRequests("lease/leases"); n > 101*loads+1 {
		t.Errorf("%d loads sent %d requests", loads, n)
	}
	p.click("button", "^next$")
	p.awaitText("101 to 200 of 10,000 leases")

	// Now the lock is also beyond the keys that the page searches.
	m.put(5000, func(i int) (string, string) { return fmt.Sprint("app/", i), "" })
	p.awaitText("this list may be incomplete")
	if strings.Contains(p.text(), "No lock is held") {
		t.Errorf("the page says that no lock is held:\n%s", p.text())
	}

	p.fill("searchbox", "name prefix", "nigh")
	p.awaitText("nightly")
	p.awaitNoText("incomplete")
	p.assertNoErrors()
}

func TestLeases_manyWaiters(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.put(120, func(i int) (string, string) { return fmt.Sprint("busy/setting", i), "" }) // older, and not waiters
	m.grantLeases(1, 150)
	for lease := 1; lease <= 150; lease++ {
		m.enqueue("busy", lease, "")
	}

	p := sharedBrowser(t).open(t, m.url+"/console/#leases")
	p.awaitElementText("summary", "149")
	eval[bool](p, `document.querySelector('details').open = true`)
	p.awaitText("and 50 more")
	p.assertNoErrors()
}

func TestLeases_revokesOnlyWhatWasAnnounced(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.grantLeases(1, 1)
	m.attach("/announced", "", 1)
	p := sharedBrowser(t).open(t, m.url+"/console/#leases")
	confirm := func() {
		p.typeClusterName()
		p.click("button", "^revoke lease$")
	}

	p.click("button", "^revoke lease 1$")
	p.awaitText("1 key will be deleted")
	m.attach("/later/a", "", 1)
	m.attach("/later/b", "", 1)
	confirm()
	p.awaitText("was not revoked, because its keys have changed")
	if keys := strings.Fields(m.run("get", "--prefix", "/", "--keys-only")); len(keys) != 3 {
		t.Fatalf("the keys are now %q", keys)
	}

	p.click("button", "^revoke lease 1$")
	p.awaitText("3 keys will be deleted")
	confirm()
	p.awaitText("revoked lease 1.", "there are no leases")
	p.assertNoErrors()
}
