package console_test

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// The console and conclave revert agree on which keys are Kubernetes objects.
func TestKubernetes_sameRuleAsRevert(t *testing.T) {
	table, err := os.ReadFile("../../../client/revert/testdata/kubernetes_keys.json")
	testkit.Must(t, err)
	var cases []struct {
		Name, Readable, Key, Value string
		Present                    []string
		Object                     bool
	}
	testkit.Must(t, json.Unmarshal(table, &cases))

	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	m.run("user", "add", "root:root password")
	m.run("user", "grant-role", "root", "root")
	m.run("user", "add", "reader:reader password")
	m.run("auth", "enable")
	p := sharedBrowser(t).open(t, m.url+"/console/tokens.css") // only the modules under test run

	for _, c := range cases {
		got := eval[bool](p, `(async c => {
			const {call, signIn} = await import('./api.js');
			const {rangeOf} = await import('./ranges.js');
			const {isObject} = await import('./kubernetesobjects.js');

			await signIn('root', 'root password');
			await call('kv/deleterange', rangeOf('all'));
			for (const key of c.Present) await call('kv/put', {key: btoa(key)});
			if (c.Readable) {
				await call('auth/role/delete', {role: 'reader'}).catch(() => {}); // of the previous case
				await call('auth/role/add', {name: 'reader'});
				await call('auth/role/grant', {name: 'reader', perm: rangeOf('below', c.Readable)});
				await call('auth/user/grant', {user: 'reader', role: 'reader'});
				await signIn('reader', 'reader password');
			}
			return isObject(c.Key, c.Value);
		})(`+toJSON(t, c)+`)`)
		if got != c.Object {
			t.Errorf("%s: %s is an object: %t, want %t", c.Name, c.Key, got, c.Object)
		}
	}
}

func TestKubernetes_readOnly(t *testing.T) {
	const pod, deleted, calico = "/k8s/pods/shop/a", "/k8s/pods/shop/b", "/calico/resources/v3/projectcalico.org/ippools/a"
	const resource = `{"apiVersion":"projectcalico.org/v3","metadata":{"uid":"1"}}`
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	for _, key := range []string{"/k8s/namespaces/shop", pod, deleted} {
		m.set(key, "k8s\x00object")
	}
	m.run("del", deleted)
	m.set(calico, resource)
	m.set("/k8s/notes/a", "text")
	p := sharedBrowser(t).open(t, m.url+"/console/#keys?key="+pod)

	p.awaitText("read-only in the console. Use kubectl")
	if p.hasElement("button", "^(edit|delete)$") {
		t.Error("an object can be edited or deleted")
	}

	eval[string](p, `location.hash = '#keys?past=1&key=`+deleted+`'`)
	p.awaitText("revision 5: deleted", "use kubectl")
	if p.hasElement("button", "^restore") {
		t.Error("a deleted object can be restored")
	}

	for key, value := range map[string]string{"/k8s/pods/shop/new": "any value", "/k8s/example.com/widgets/new": resource} {
		eval[string](p, `location.hash = '#keys?prefix=/'`)
		p.click("button", "^new key$")
		p.fill("textbox", "^key$", key)
		p.fill("textbox", "^value$", value)
		p.click("button", "^create key$")
		p.awaitText("use kubectl")
		if got := m.value(key); got != "(no key)" {
			t.Errorf("%s was created: %q", key, got)
		}
	}
	p.click("button", "^cancel$")
	p.click("button", "^discard changes$")

	p.click("button", "delete these keys")
	p.awaitText("nothing was deleted, because the keys include /k8s/namespaces/shop")

	p.editKey("/k8s/notes/a")
	p.fill("textbox", "^value$", "mine")
	m.set("/k8s/notes/a", "k8s\x00object")
	p.click("button", "^save$")
	p.click("button", "overwrite with mine")
	p.await("the refusal", func() bool {
		return eval[bool](p, `/kubectl/.test(document.querySelector('.edit [role=alert]')?.textContent)`)
	})

	p.editKey(calico)
	p.fill("textbox", "^value$", resource+"\n")
	p.click("button", "^save$")
	p.awaitText("saved at revision")
	p.click("button", "^delete$")
	p.click("button", "^undo$")
	p.awaitText("restored the key")
	p.click("button", "delete these keys")
	p.typeClusterName()
	p.click("button", "^delete 1 key$")
	p.awaitText("deleted 1 key")
	p.assertNoErrors()
}
