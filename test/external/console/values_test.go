package console_test

import (
	"slices"
	"strings"
	"testing"
)

// field encodes a protobuf field that contains a short string or message.
func field(n byte, content ...byte) []byte {
	return append([]byte{n<<3 | 2, byte(len(content))}, content...) // wire type 2 is length-delimited
}

// A value is shown in the formats that match its content.
func TestValues_forms(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	kind := append(field(1, []byte("v1")...), field(2, []byte("ConfigMap")...)...)
	object := slices.Concat(field(1, field(1, []byte("shop-settings")...)...),
		field(2, append(field(1, []byte("currency")...), field(2, []byte("EUR")...)...)...), field(15, []byte("future")...))
	for key, value := range map[string]string{
		"json": `{"b":12345678901234567890,"a":[1]}`, "yaml": "colour: green\nsize: 10\n", "text": "plain",
		"object": "k8s\x00" + string(field(1, kind...)) + string(field(2, object...)),
	} {
		if err := m.post("kv/put", map[string][]byte{"key": []byte("forms." + key), "value": []byte(value)}, nil); err != nil {
			t.Fatal(err)
		}
	}

	p := sharedBrowser(t).open(t, m.url+"/console/#keys?sep=.&prefix=forms.") // a hierarchy with a different separator
	for key, wantTexts := range map[string][]string{
		"json": {"JSON", `  "b": 12345678901234567890,`}, "yaml": {"YAML", "colour: green"}, "text": {"Text", "plain"},
		"object": {"Kubernetes", "kind: ConfigMap\nmetadata:\n  name: shop-settings\ndata:\n  currency: EUR\n15: future"},
	} {
		p.click("link", "^"+key+"$")
		p.await(key+" to be shown", func() bool {
			text := eval[string](p, `document.querySelector('.value')?.textContent ?? ''`)
			return !slices.ContainsFunc(wantTexts, func(s string) bool { return !strings.Contains(text, s) })
		})
		if colored := eval[bool](p, `!!document.querySelector('.value .syntax-name')`); colored != (key != "text") {
			t.Errorf("%s has syntax colors: %v", key, colored)
		}

		p.click("button", "^hex$")
		p.awaitText("00000000  ")
	}
	p.assertNoErrors()
}

// The history of a key shows what changed, and can restore an older value.
func TestHistory_restoreValue(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	for _, value := range []string{"one\nsame", "two\nsame", "three\nsame"} {
		m.run("put", "/config/x", value)
	}
	p := sharedBrowser(t).open(t, m.url+"/console/#keys?key=/config/x&past=1")
	p.awaitText("all changes since revision 1", "- two", "+ three")
	p.callOn("DisclosureTriangle", "revision 2: created", `function() { this.click(); return true; }`)
	p.click("button", "^restore this value$")
	p.click("button", "^restore$")
	p.awaitText("restored at revision 5")
	if got := m.run("get", "/config/x", "--print-value-only"); got != "one\nsame" {
		t.Errorf("the restored value is %q", got)
	}
	p.assertNoErrors()
}
