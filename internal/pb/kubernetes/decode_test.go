package kubernetes

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

// sub encodes a string or a message.
func sub(id protowire.Number, parts ...string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, id, protowire.BytesType), strings.Join(parts, "")))
}

func number(id protowire.Number, n int64) string {
	return string(protowire.AppendVarint(protowire.AppendTag(nil, id, protowire.VarintType), uint64(n)))
}

// stored wraps fields in the protobuf envelope in which Kubernetes stores an object.
func stored(apiVersion, kind string, fields ...string) []byte {
	return []byte("k8s\x00" + sub(1, sub(1, apiVersion), sub(2, kind)) + sub(2, fields...))
}

// pod is the encoding of podYAML. The first argument of sub and number is a protobuf field number.
var pod = stored("v1", "Pod",
	sub(1, sub(1, "web"), sub(2), number(7, 0), sub(8, number(1, 1700000000)), sub(9), sub(11, sub(1, "on"), sub(2, "1.10"))),
	sub(2, number(4, -1), number(11, 1), sub(2, sub(1, "app"), sub(3, "a\nb\n"), sub(3, "\x1b[2J"),
		sub(8, sub(1, sub(1, "cpu"), sub(2, sub(1, "100m")))),
		sub(10, sub(1, sub(3, sub(1, number(1, 0), number(2, 80))))),
		sub(11, sub(1, sub(3, sub(1, number(1, 1), sub(3, "http"))))))))

const podYAML = `apiVersion: v1
kind: Pod
metadata:
  creationTimestamp: 2023-11-14T22:13:20Z
  labels:
    "on": "1.10"
  name: web
spec:
  containers:
  - command:
    - |
      a
      b
    - "\e[2J"
    livenessProbe:
      tcpSocket:
        port: 80
    name: app
    readinessProbe:
      tcpSocket:
        port: http
    resources:
      limits:
        cpu: 100m
  hostNetwork: true
  terminationGracePeriodSeconds: -1`

func TestYAML_objects(t *testing.T) {
	if !json.Valid([]byte(Fields)) {
		t.Fatal("fields.json is not valid")
	}
	unknown := stored("x/v1", "New", sub(1, sub(1, "n")), sub(2, number(1, 7), sub(2, "a"), sub(2, "\xff")))
	secret := stored("v1", "Secret", sub(2, sub(1, "k"), sub(2, "hunter2")))
	for want, value := range map[string][]byte{
		podYAML: pod,
		"\"2\":\n  \"1\": 7\n  \"2\":\n  - a\n  - /w==\napiVersion: x/v1\nkind: New\nmetadata:\n  name: \"n\"": unknown,
		"apiVersion: v1\ndata:\n  k: aHVudGVyMg==\nkind: Secret":                                               secret,
	} {
		if got, kind, ok := YAML(value); !ok || got != want || !strings.Contains(want, "kind: "+kind) {
			t.Errorf("got a %s, %v:\n%s\nwant:\n%s", kind, ok, got, want)
		}
	}
}

func TestYAML_otherValues(t *testing.T) {
	for _, value := range []string{"", "k8s\x00", "k8s:enc:aescbc:v1:key:\x00", `{"kind":"Pod"}`, string(pod[:len(pod)-1]), string(stored("v1", "Pod", "\xff"))} {
		if text, _, ok := YAML([]byte(value)); ok {
			t.Errorf("%q became %q", value, text)
		}
	}
}

func TestYAML_deepNesting(t *testing.T) {
	deep := ""
	for range 2000 {
		deep = sub(2, deep)
	}
	if text, _, ok := YAML(stored("x/v1", "New", deep)); !ok || len(text) > 3*len(deep) {
		t.Errorf("%d bytes became %d, %v", len(deep), len(text), ok)
	}
}

// Any value becomes text without escape sequences, or is refused.
func FuzzYAML_isText(tf *testing.F) {
	table()
	f := testfuzz.New(tf, 300)
	f.Add(pod)
	f.Fuzz(func(t *testing.T, value []byte) {
		if text, _, ok := YAML(value); ok && (!utf8.ValidString(text) || strings.ContainsAny(text, "\x00\x1b")) {
			t.Errorf("got %q", text)
		}
	})
}
