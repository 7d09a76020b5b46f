package kubernetes

import (
	"reflect"
	"testing"
)

func TestParseKey(t *testing.T) {
	for _, tc := range []struct {
		key        string
		inShop     bool
		definition string
	}{
		{"namespaces/shop", true, ""},
		{"pods/shop/web", true, ""},
		{"services/specs/shop/web", true, ""},
		{"services/endpoints/shop/web", true, ""},
		{"example.com/widgets/shop/a", true, "widgets.example.com"},
		{"namespaces/shop-eu", false, ""},
		{"pods/shop-eu/shop", false, ""},
		{"clusterroles/shop", false, ""},
		{"services/specs/default/shop", false, ""},
		{"example.com/shop/a", false, "shop.example.com"}, // a cluster-scoped resource with that name
		{"example.com/widgets/shop", false, "widgets.example.com"},
		{"apiregistration.k8s.io/apiservices/shop", false, ""},
		{"pods/shop/web/more", false, ""},
		{"services", false, ""},
	} {
		if k := ParseKey(tc.key); k.In("shop") != tc.inShop || k.Definition() != tc.definition {
			t.Errorf("%s: in shop: %v, definition: %q", tc.key, k.In("shop"), k.Definition())
		}
	}
}

func TestRead(t *testing.T) {
	const widget = `{"apiVersion":"example.com/v1","kind":"Widget","metadata":{"namespace":"shop","name":"a","uid":"u","deletionTimestamp":null}}`
	const definition = `{"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition","metadata":{"name":"a","uid":"u"},
		"spec":{"versions":[{"name":"v1"},{"name":"v2"}]},"status":{"storedVersions":["v1"]}}`
	metadata := bytesField(1, bytesField(5, "u"), bytesField(9, varintField(1, 1700000000)), bytesField(13, bytesField(4, "owner"), varintField(6, 1)))
	service := bytesField(2, bytesField(1, varintField(5, 30080)), bytesField(1, varintField(5, 0)), bytesField(18, "10.0.0.1"), bytesField(4, "LoadBalancer"))
	set := envelope("apps/v1", "StatefulSet", bytesField(1, bytesField(1, "db")), bytesField(2, varintField(1, 3),
		bytesField(4, bytesField(1, bytesField(1, "data"))), bytesField(10, bytesField(2, "Delete")), bytesField(11, varintField(1, 5))))
	volume := bytesField(2, bytesField(4, bytesField(2, "shop"), bytesField(3, "data"), bytesField(4, "c")), bytesField(5, "Retain"))
	token := bytesField(1, bytesField(12, bytesField(1, "kubernetes.io/service-account.uid"), bytesField(2, "a")))
	jobCondition := func(name, status string) string {
		return bytesField(3, bytesField(1, bytesField(1, name), bytesField(2, status)))
	}
	wantSet := &StatefulSet{ClaimPrefixes: []string{"data-db-"}, FirstOrdinal: 5, Replicas: 3, DeletesWhenScaled: true}

	for _, tc := range []struct {
		value string
		want  Object
	}{
		{string(envelope("v1", "Pod", metadata)), Object{UID: "u", Terminating: true, Owners: []string{"owner"}, Controlled: true}},
		{string(envelope("v1", "Service", service)), Object{Addresses: []string{"10.0.0.1", "30080"}, LoadBalancer: true}},
		{string(envelope("v1", "Service", bytesField(2, bytesField(18, "None")))), Object{}},
		{string(envelope("v1", "PersistentVolumeClaim", bytesField(2, bytesField(3, "v")))), Object{Volume: "v"}},
		{string(envelope("v1", "PersistentVolume", volume)), Object{Claim: Key{Claims, "shop", "data"}, ClaimUID: "c", Retained: true}},
		{string(envelope("v1", "Service", bytesField(2, bytesField(2, bytesField(1, "app"), bytesField(2, "web"))))), Object{HasSelector: true}},
		{string(envelope("v1", "Secret", token, bytesField(3, "kubernetes.io/service-account-token"))), Object{AccountUID: "a"}},
		{string(envelope("v1", "Secret", token, bytesField(3, "Opaque"))), Object{}},
		{string(envelope("batch/v1", "CronJob", bytesField(2, varintField(4, 0)))), Object{Runs: true}},
		{string(envelope("batch/v1", "CronJob", bytesField(2, varintField(4, 1)))), Object{}},
		{string(envelope("batch/v1", "Job", jobCondition("Suspended", "False"))), Object{Runs: true}},
		{string(envelope("batch/v1", "Job", jobCondition("Complete", "True"))), Object{}},
		{string(envelope("apps/v1", "ReplicaSet", bytesField(2, varintField(1, 0)))), Object{Idle: true}},
		{string(set), Object{StatefulSet: wantSet}},
		{"k8s:enc:aescbc:v1:key:...", Object{Unreadable: true}},
		{"k8s\x00\xff", Object{Unreadable: true}},
		{widget, Object{UID: "u", Version: "v1"}},
		{definition, Object{UID: "u", Version: "v1", Versions: []string{"v1", "v2"}, StoredVersions: []string{"v1"}}},
		{`{"apiVersion":"v1","kind":"Pod"}`, Object{}},
		{`{"apiVersion"`, Object{}},
		{cborPrefix, Object{Unreadable: true}},
	} {
		if got := Read([]byte(tc.value)); !reflect.DeepEqual(got, tc.want) {
			t.Errorf("%q:\n got %+v\nwant %+v", tc.value, got, tc.want)
		}
	}
}

func TestEncryptionKey(t *testing.T) {
	for value, want := range map[string]string{
		"k8s:enc:aescbc:v1:key-2026-01-31T10:42:00Z:a:b":      "aescbc:v1:key-2026-01-31T10:42:00Z",
		"k8s:enc:aescbc:v1:key-2026-01-31T10:42:00+01:00:a:b": "aescbc:v1:key-2026-01-31T10:42:00+01:00",

		"k8s:enc:aescbc:v1:key1:a:b":    "aescbc:v1:key1",
		"k8s:enc:kms:v2:vault:\x0a\xff": "kms:v2:vault",
		"k8s\x00\x0a":                   Unencrypted,
		`{"apiVersion":"v1"}`:           Unencrypted,
	} {
		if got := EncryptionKey([]byte(value)); got != want {
			t.Errorf("%q: got %q, want %q", value, got, want)
		}
	}
}
