package revert

import (
	"strings"
	"testing"
)

// deployWeb writes a Deployment with one ReplicaSet, and the objects of its Service. They differ at each call.
func (f *fixture) deployWeb(replicaSet string) {
	changed := fields{"at": f.revision()}
	f.object("deployments/shop/web", "Deployment", "web", nil, changed)
	f.object("replicasets/shop/"+replicaSet, "ReplicaSet", replicaSet, ownedBy("web"), changed)
	f.object("services/specs/shop/web", "Service", "service", nil, fields{"selector": fields{"app": "web"}})
	f.object("services/endpoints/shop/web", "Endpoints", "endpoints", nil, changed)
	f.object("endpointslices/shop/web-x7k2p", "EndpointSlice", "slice", ownedBy("service"), changed)
}

func allSkipped(reason Reason, keys string) reasons {
	all := reasons{}
	for key := range strings.FieldsSeq(keys) {
		all[key] = reason
	}
	return all
}

func TestNamespace_leavesControlledObjects(t *testing.T) {
	withShop(t, func(f *fixture) {
		f.deployWeb("web-1")
		f.object("example.com/widgets/shop/a", "Widget", "widget", nil, nil)
		f.object("secrets/shop/generated", "Secret", "generated", ownedBy("widget"), nil)
		f.object("services/specs/shop/manual", "Service", "manual", nil, nil)
		f.object("services/endpoints/shop/manual", "Endpoints", "manual-endpoints", nil, nil)
		f.object("leases/shop/leader", "Lease", "leader", nil, nil)
		f.encrypted("controllerrevisions/shop/db-1")
		target := f.revision()

		const controlled = `replicasets/shop/web-1 services/endpoints/shop/web endpointslices/shop/web-x7k2p
			leases/shop/leader controllerrevisions/shop/db-1`
		const others = "secrets/shop/generated services/endpoints/shop/manual"
		f.deployWeb("web-2")
		f.delete(controlled + " " + others)

		p := f.expectWrites(target, shop, others)
		f.expectSkipped(allSkipped(Controlled, controlled))
		f.expectWarnings(p, nil)
		if p.Failed() != 0 {
			f.t.Errorf("%d keys count as failed", p.Failed())
		}
	})
}

// A controller may recreate an object between the writes of its owner and of itself.
func TestNamespace_controllerIsFaster(t *testing.T) {
	withShop(t, func(f *fixture) {
		f.deployWeb("web-1")
		f.object("secrets/shop/generated", "Secret", "generated", ownedBy("web"), nil)
		p, _, err := f.planObjects(f.clear(), shop)
		f.check(err)

		f.object("replicasets/shop/web-1", "ReplicaSet", "new", ownedBy("web"), nil)
		f.object("secrets/shop/generated", "Secret", "other", ownedBy("web"), nil)
		_, err = p.Apply(f.t.Context(), func(int64) {})
		f.check(err)
		f.expectSkipped(reasons{"replicasets/shop/web-1": Controlled, "secrets/shop/generated": Conflict})
	})
}

func TestRevert_warnsOfReturningOwnersAndRuns(t *testing.T) {
	withShop(t, func(f *fixture) {
		f.deployWeb("web-1")
		f.object("configmaps/shop/parent", "ConfigMap", "parent", nil, nil)
		f.object("configmaps/shop/child", "ConfigMap", "child", ownedBy("parent"), nil)
		f.object("cronjobs/shop/paused", "CronJob", "paused", nil, fields{"suspend": true})
		f.object("example.com/widgets/shop/alone", "Widget", "widget", nil, nil)
		f.object("cronjobs/shop/nightly", "CronJob", "nightly", nil, nil)
		target := f.revision()

		f.delete("configmaps/shop/parent configmaps/shop/child cronjobs/shop/paused cronjobs/shop/nightly deployments/shop/web example.com/widgets/shop/alone")

		p, _, err := f.planObjects(target, shop)
		f.check(err)
		f.expectWarnings(p, map[Concern]string{
			OwnerReturns: "configmaps/shop/parent cronjobs/shop/nightly cronjobs/shop/paused deployments/shop/web", MayRepeat: "cronjobs/shop/nightly",
			DefinitionMissing: "example.com/widgets/shop/alone", HasOperator: "example.com/widgets/shop/alone",
		})
	})
}

func TestNamespace_withoutItsClusterScopedOwner(t *testing.T) {
	withShop(t, func(f *fixture) {
		const owner = registry + "example.com/globals/a"
		f.arrange("global namespace<global config<global secret")
		target := f.revision()

		f.arrange("namespace -config -secret -global")
		p := f.expectWrites(target, shop, "secrets/shop/a")
		f.expectSkipped(allSkipped(OwnerMissing, "configmaps/shop/a"))
		if p.Failed() != 1 || !p.MissingOwners[owner] {
			f.t.Errorf("%d keys have failed, for the owners %v", p.Failed(), p.MissingOwners)
		}

		f.arrange("-namespace")
		if _, _, err := f.planObjects(target, shop); err == nil || !strings.Contains(err.Error(), owner) {
			f.t.Errorf("a namespace without its owner: got %v, want an error that names the owner", err)
		}

		f.arrange("global")
		f.expectWrites(target, shop, "namespaces/shop secrets/shop/a configmaps/shop/a")
	})
}

func TestNamespace_ephemeralClaimsAreNotMissed(t *testing.T) {
	withShop(t, func(f *fixture) {
		create := func(uid string) {
			pod := fields{"ownerReferences": []fields{{"kind": "Pod", "uid": "pod-" + uid, "controller": true}}}
			f.object("persistentvolumeclaims/shop/web-0-tmp", "PersistentVolumeClaim", uid, pod, fields{"volumeName": uid})
		}
		create("old")
		target := f.revision()
		create("new")

		f.expectWrites(target, shop, "")
		f.expectSkipped(reasons{})
	})
}
