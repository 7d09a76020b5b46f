package console_test

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/test/testproc"
)

func TestLeases_revokedHolder(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady().awaitRevisionTimes()
	for _, host := range []string{"host-1", "host-2"} {
		testproc.Launch(t, host, m.dir, conclave(t, "--endpoints", m.url, "elect", "app/leader", host)...)
		m.await(host+" to campaign", func() bool { return strings.Contains(m.run("get", "--prefix", "app/leader/"), host) })
	}
	p := sharedBrowser(t).open(t, m.url+"/console/#leases")
	p.awaitText("app/leader", "election", "host-1")
	p.awaitText("revision 2, 20")
	key := strings.Fields(m.run("get", "--prefix", "app/leader/", "--keys-only", "--sort-by", "CREATE", "--limit", "1"))[0]
	p.click("button", "revoke lease "+key[strings.LastIndex(key, "/")+1:])
	p.awaitText(key, "will lose a lock or leadership")
	p.fill("textbox", "cluster name", eval[string](p, `document.querySelector('dialog label b').textContent`))
	p.click("button", "^revoke lease$")
	m.await("host-2 to lead", func() bool { return !strings.Contains(m.run("get", "--prefix", "app/leader/"), "host-1") })
	p.await("the page to show the change of leader", func() bool { return !strings.Contains(p.text(), "host-1") })
	p.awaitText("host-2")
	p.assertNoErrors()
}
