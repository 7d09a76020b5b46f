package revert

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/conclave-kv/conclave/internal/kubernetes"
)

const widgetDefinition = kubernetes.Definitions + "/widgets.example.com"

// defineWidgets writes a definition with one version, which is also the stored one.
func (f *fixture) defineWidgets(version string) {
	f.set(fmt.Sprintf(`%s%s={"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition",`+
		`"metadata":{"name":"widgets.example.com","uid":"definition"},"spec":{"versions":[{"name":%[3]q}]},"status":{"storedVersions":[%[3]q]}}`,
		registry, widgetDefinition, version))
}

func TestRevert_writesNoRemovedVersion(t *testing.T) {
	withShop(t, func(f *fixture) {
		f.defineWidgets("v1")
		f.arrange("widget secret<widget")
		target := f.revision()
		f.arrange("-widget -secret")
		f.expectWrites(target, shop, "example.com/widgets/shop/a secrets/shop/a")

		f.defineWidgets("v2")
		p := f.expectWrites(target, shop, "")
		f.expectSkipped(reasons{"example.com/widgets/shop/a": VersionRemoved, "secrets/shop/a": OwnerSkipped})
		if p.Failed() != 1 || !p.RemovedVersions["widgets.example.com/v1"] {
			f.t.Errorf("%d keys have failed, for the versions %v", p.Failed(), p.RemovedVersions)
		}

		// After a migration, the definition may still list the old version.
		f.set(registry + widgetDefinition + `={"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition",` +
			`"metadata":{"name":"widgets.example.com","uid":"definition"},"spec":{"versions":[{"name":"v1"},{"name":"v2"}]},"status":{"storedVersions":["v2"]}}`)
		f.expectWrites(target, claimScope("widget"), "")
		f.expectSkipped(reasons{"example.com/widgets/shop/a": VersionRemoved})

		const widget = "example.com/widgets/shop/a"
		f.encrypted(widgetDefinition)
		p = f.expectWrites(target, claimScope("widget"), "example.com/widgets/shop/a")
		f.expectWarnings(p, map[Concern]string{UnknownVersion: widget, OwnerReturns: widget, HasOperator: widget})
	})
}

func TestRevert_writesNoAbandonedEncryptionKey(t *testing.T) {
	const (
		oldKey = "k8s:enc:aescbc:v1:old:ciphertext"
		newKey = "k8s:enc:aescbc:v1:new:ciphertext"
		plain  = `{"apiVersion":"v1","kind":"Secret","metadata":{"namespace":"shop","name":"a","uid":"a"}}`
	)

	withShop(t, func(f *fixture) {
		for _, tc := range []struct {
			name, value string
			others      []string
			confirmed   []string
			unused      []string
		}{
			{"the key is in use", oldKey, []string{newKey, oldKey}, nil, nil},
			{"no other object exists", oldKey, nil, nil, []string{"aescbc:v1:old"}},
			{"no other object exists, without encryption", plain, nil, nil, nil},
			{"the key was rotated", oldKey, []string{newKey}, nil, []string{"aescbc:v1:old"}},
			{"the user confirms the key", oldKey, []string{newKey}, []string{"aescbc:v1:old"}, nil},
			{"the user confirms another key", oldKey, []string{newKey}, []string{"aescbc:v1:new"}, []string{"aescbc:v1:old"}},
			{"encryption was disabled", oldKey, []string{plain}, nil, []string{"aescbc:v1:old"}},
			{"encryption was enabled", plain, []string{newKey}, nil, []string{"identity"}},
		} {
			f.clear()
			f.arrange("namespace")
			target := f.set(registry + "secrets/shop/a=" + tc.value)
			f.arrange("-secret")
			for i, value := range tc.others {
				f.set(fmt.Sprintf("%ssecrets/other/%d=%s", registry, i, value))
			}

			p, written, err := f.planObjects(target, Options{Namespace: "shop", EncryptionKeys: tc.confirmed})
			f.check(err)
			unused := slices.Sorted(maps.Keys(p.UnusedKeys))
			if !slices.Equal(unused, tc.unused) || len(written)+len(unused) != 1 || p.Failed() != int64(len(unused)) {
				f.t.Errorf("%s: writes %v, and names the keys %v", tc.name, written, unused)
			}
		}
	})
}

// Other resources show whether the API server has the key of a resource's only object.
func TestRevert_encryptionKeyOfTheOnlyObject(t *testing.T) {
	const only = registry + "configmaps/shop/only"

	withShop(t, func(f *fixture) {
		for keyOfSecret, want := range map[string]int{"old": 1, "new": 0} {
			f.clear()
			f.arrange("namespace")
			target := f.set(only + "=k8s:enc:aescbc:v1:old:ciphertext " + registry + "secrets/other/a=k8s:enc:aescbc:v1:" + keyOfSecret + ":ciphertext")
			f.set(only)

			_, written, err := f.planObjects(target, Options{Namespace: "shop"})
			f.check(err)
			if len(written) != want {
				f.t.Errorf("the Secret has the key %s, and the plan writes %v", keyOfSecret, written)
			}
		}
	})
}
