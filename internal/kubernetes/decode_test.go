package kubernetes

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

// bytesField encodes a string or a message.
func bytesField(id protowire.Number, parts ...string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, id, protowire.BytesType), strings.Join(parts, "")))
}

func varintField(id protowire.Number, n int64) string {
	return string(protowire.AppendVarint(protowire.AppendTag(nil, id, protowire.VarintType), uint64(n)))
}

// envelope wraps fields in the protobuf envelope in which Kubernetes stores an object.
func envelope(apiVersion, kind string, fields ...string) []byte {
	return []byte("k8s\x00" + bytesField(1, bytesField(1, apiVersion), bytesField(2, kind)) + bytesField(2, fields...))
}

// pod is the encoding of podYAML. The first argument of sub and number is a protobuf field number.
var pod = envelope("v1", "Pod",
	bytesField(1, bytesField(1, "web"), bytesField(2), varintField(7, 0), bytesField(8, varintField(1, 1700000000)), bytesField(9), bytesField(11, bytesField(1, "on"), bytesField(2, "1.10"))),
	bytesField(2, varintField(4, -1), varintField(11, 1), bytesField(2, bytesField(1, "app"), bytesField(3, "a\nb\n"), bytesField(3, "\x1b[2J"),
		bytesField(8, bytesField(1, bytesField(1, "cpu"), bytesField(2, bytesField(1, "100m")))),
		bytesField(10, bytesField(1, bytesField(3, bytesField(1, varintField(1, 0), varintField(2, 80))))),
		bytesField(11, bytesField(1, bytesField(3, bytesField(1, varintField(1, 1), bytesField(3, "http"))))))))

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
	unknown := envelope("x/v1", "New", bytesField(1, bytesField(1, "n")), bytesField(2, varintField(1, 7), bytesField(2, "a"), bytesField(2, "\xff")))
	secret := envelope("v1", "Secret", bytesField(2, bytesField(1, "k"), bytesField(2, "hunter2")))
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
	for _, value := range []string{"", "k8s\x00", "k8s:enc:aescbc:v1:key:\x00", `{"kind":"Pod"}`, string(pod[:len(pod)-1]), string(envelope("v1", "Pod", "\xff"))} {
		if text, _, ok := YAML([]byte(value)); ok {
			t.Errorf("%q became %q", value, text)
		}
	}
}

func TestYAML_deepNesting(t *testing.T) {
	deep := ""
	for range 2000 {
		deep = bytesField(2, deep)
	}
	if text, _, ok := YAML(envelope("x/v1", "New", deep)); !ok || len(text) > 3*len(deep) {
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
