package revert

import (
	"fmt"
	"testing"
)

func TestRevert_neitherChangesNorDeletesObjects(t *testing.T) {
	withShop(t, func(f *fixture) {
		f.set(registry + "ranges/serviceips=k8s\x00 " + registry + "notes/a=old")
		f.arrange("config set widget secret")
		target := f.revision()
		f.set(registry + "ranges/serviceips=k8s\x00\x12\x00 " + registry + "notes/a=new")
		f.arrange("config set widget2 -secret claim volume*")

		p := f.expectWrites(target, Options{}, "notes/a secrets/shop/a")
		f.expectSkipped(allSkipped(Live, `configmaps/shop/a statefulsets/shop/db example.com/widgets/shop/a
			persistentvolumeclaims/shop/data persistentvolumes/disk ranges/serviceips`))
		if p.Failed() != 6 || p.KubernetesObjects != 7 || !p.Irreversible {
			f.t.Errorf("%d of %d objects have failed; irreversible: %t", p.Failed(), p.KubernetesObjects, p.Irreversible)
		}
	})
}

func TestRevert_overwritesOneNamedObject(t *testing.T) {
	withShop(t, func(f *fixture) {
		for _, tc := range []struct {
			object, target, later string
			written               bool
		}{
			{"config", "config", "config", true},
			{"secret", "secret<set", "secret<set", true},
			{"config", "config", "-config config", true}, // as after an earlier revert
			{"secret", "secret*", "secret*", true},
			{"secret", "secret*", "-secret secret*", false},
			{"config", "config", "config2", false},
			{"config", "config", "config<set", false},
			{"config", "config<set", "config", false},
			{"config", "config", "config!", false},
			{"config", "config!", "config", false},
			{"config", "", "config", false},
			{"secret", "", "secret*", false},
			{"set", "set", "set", false},
			{"widget", "widget", "widget", false},
		} {
			f.clear()
			f.arrange(tc.target)
			target := f.revision()
			f.arrange(tc.later)

			p, _, err := f.planObjects(target, Options{Keys: Keys{Key: registry + claimObjects[tc.object].key}})
			f.check(err)
			if (p.Changed == 1) != tc.written || p.Changed+p.Skipped[Live] != 1 || p.Irreversible {
				f.t.Errorf("from %q back to %q: the plan has %+v; irreversible: %t", tc.later, tc.target, p.Counts, p.Irreversible)
			}
		}
	})
}

func TestRevert_calicoKeysAreOrdinary(t *testing.T) {
	const pools = "/calico/resources/v3/projectcalico.org/ippools/"
	pool := func(name, uid string) string {
		return fmt.Sprintf(`%s%s={"apiVersion":"projectcalico.org/v3","kind":"IPPool","metadata":{"name":%[2]q,"uid":%q}} `, pools, name, uid)
	}

	withShop(t, func(f *fixture) {
		target := f.set(pool("a", "1") + pool("b", "2"))
		f.set(pool("a", "3") + pool("c", "4") + pools + "b")

		p := f.expectWrites(target, Options{Keys: Prefix("/calico/")}, pools+"a "+pools+"b "+pools+"c")
		f.expectWarnings(p, nil)
		if p.KubernetesObjects != 0 || p.Irreversible || p.Large() {
			f.t.Errorf("the plan has %d objects; irreversible: %t; several transactions: %t", p.KubernetesObjects, p.Irreversible, p.Large())
		}
	})
}

func TestRevert_skipsServiceWithTakenAddress(t *testing.T) {
	withShop(t, func(f *fixture) {
		service := func(name, address string, nodePort int) {
			spec := fields{"clusterIPs": []string{address}, "ports": []fields{{"nodePort": nodePort}}, "selector": fields{"app": name}}
			f.object("services/specs/"+name, "Service", name, nil, spec)
		}
		service("shop/address", "10.0.0.1", 30001)
		service("shop/free", "10.0.0.2", 30002)
		service("shop/port", "10.0.0.3", 30003)
		f.object("services/endpoints/shop/port", "Endpoints", "endpoints", nil, nil)
		target := f.revision()
		f.delete("services/specs/shop/address services/specs/shop/free services/specs/shop/port services/endpoints/shop/port")
		service("other/a", "10.0.0.1", 30003)

		skipped := allSkipped(AddressTaken, "services/specs/shop/address services/specs/shop/port")
		f.expectWrites(target, Options{Keys: Prefix(registry + "services/specs/shop/")}, "services/specs/shop/free")
		f.expectSkipped(skipped)

		skipped["services/endpoints/shop/port"] = Controlled
		f.expectWrites(target, shop, "services/specs/shop/free")
		f.expectSkipped(skipped)
	})
}

func TestRevert_objectsWithoutPermission(t *testing.T) {
	withShop(t, func(f *fixture) {
		f.object("services/specs/shop/web", "Service", "web", nil, fields{"clusterIPs": []string{"10.0.0.1"}})
		f.arrange("config set widget volume")
		target := f.revision()
		f.delete("services/specs/shop/web")
		f.arrange("-config set -widget -volume")

		prefixes := []string{"configmaps/shop/", "statefulsets/shop/", "example.com/", "persistentvolumes/", "services/specs/shop/"}
		for i := range prefixes {
			prefixes[i] = registry + prefixes[i]
		}
		f.becomeReader(prefixes...)

		f.expectWrites(target, Options{Keys: Prefix(prefixes[0])}, "configmaps/shop/a")
		for _, prefix := range prefixes[1:] {
			f.expectWrites(target, Options{Keys: Prefix(prefix)}, "")
		}
		want := allSkipped(Unchecked, "example.com/widgets/shop/a persistentvolumes/disk services/specs/shop/web")
		want["statefulsets/shop/db"] = Live
		f.expectSkipped(want)
	})
}
