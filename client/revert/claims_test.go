package revert

import (
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// claimObjects has the key and kind of each object in claimCases.
var claimObjects = map[string]struct{ key, kind string }{
	"claim":     {"persistentvolumeclaims/shop/data", "PersistentVolumeClaim"},
	"volume":    {"persistentvolumes/disk", "PersistentVolume"},
	"set":       {"statefulsets/shop/db", "StatefulSet"},
	"widget":    {"example.com/widgets/shop/a", "Widget"},
	"global":    {"example.com/globals/a", "Global"},
	"config":    {"configmaps/shop/a", "ConfigMap"},
	"secret":    {"secrets/shop/a", "Secret"},
	"elsewhere": {"secrets/other/a", "Secret"},
	"namespace": {"namespaces/shop", "Namespace"},
}

// arrange writes objects of claimObjects. The UID of an object is its name.
//
//	set<a,b  has the owners a and b
//	set2     has the UID set2; volume2 is bound to claim2
//	set*     is encrypted
//	set!     is terminating
//	-set     is deleted
func (f *fixture) arrange(objects string) {
	for word := range strings.FieldsSeq(objects) {
		word, owners, owned := strings.Cut(word, "<")
		uid := strings.Trim(word, "-*!")
		o := claimObjects[strings.TrimSuffix(uid, "2")]

		metadata := fields{}
		if owned {
			metadata = ownedBy(strings.Split(owners, ",")...)
		}
		if strings.HasSuffix(word, "!") {
			metadata["deletionTimestamp"] = "2026-01-31T10:42:00Z"
		}
		claim := fields{"namespace": "shop", "name": "data", "uid": strings.Replace(uid, "volume", "claim", 1)}
		spec := fields{"volumeName": "disk", "claimRef": claim, "at": f.revision()}

		switch {
		case strings.HasPrefix(word, "-"):
			f.set(registry + o.key)
		case strings.HasSuffix(word, "*"):
			f.encrypted(o.key)
		default:
			f.object(o.key, o.kind, uid, metadata, spec)
		}
	}
}

type reasons = map[string]Reason

// Each case is reverted in each of its scopes: "shop" is the namespace, "all" is the registry, and the name
// of an object is its directory.
var claimCases = []struct {
	name, target, later, scopes, written string
	skipped                              reasons
}{
	{"newer claim", "volume", "claim", "shop all claim", "", reasons{"claim": BoundClaim}},
	{"claim without a volume", "", "set claim<set", "all", "claim set", nil},
	{"controlled claim without a volume", "", "set claim<set", "shop", "set", reasons{"claim": Controlled}},
	{"unrelated objects", "volume set claim<set", "widget config secret*", "shop all", "config secret widget", nil},
	{"owner", "volume", "set claim<set", "shop all", "", reasons{"claim": BoundClaim, "set": NeededByClaim}},
	{"owner alone", "volume", "set claim<set", "set", "", reasons{"set": NeededByClaim}},
	{"owner of the owner", "volume", "widget set<widget claim<set", "widget", "", reasons{"widget": NeededByClaim}},
	{"owner without a namespace", "volume", "global set<global claim<set", "global", "", reasons{"global": NeededByClaim}},
	{"cycle of owners", "volume", "widget<set set<widget claim<set", "widget", "", reasons{"widget": NeededByClaim}},
	{"another owner stays", "volume widget", "set claim<set,widget", "set", "set", nil},
	{"another owner is missing", "volume", "set claim<set,widget", "set", "", reasons{"set": NeededByClaim}},
	{"both owners", "volume", "config set claim<config,set", "shop all", "config", reasons{"claim": BoundClaim, "set": NeededByClaim}},
	{"adopted claim", "volume claim", "set claim<set", "all", "claim", reasons{"set": NeededByClaim}},
	{"adopted claim stays", "volume claim", "set claim<set", "shop", "", reasons{"claim": Controlled, "set": NeededByClaim}},
	{"changed owner", "volume set claim<set", "set claim<set", "all", "claim set", nil},
	{"changed owner alone", "volume set claim<set", "set claim<set", "shop", "set", reasons{"claim": Controlled}},
	{"owner with another UID", "volume config", "config2 claim<config2", "config", "", reasons{"config": NeededByClaim}},
	{"former owner", "volume set claim<set", "claim -set", "claim", "", reasons{"claim": BoundClaim}},
	{"former owner returns first", "volume set claim<set", "claim -set", "shop", "claim set", nil},
	{"former owner of the owner", "volume widget set<widget claim<set", "set -widget", "set", "", reasons{"set": NeededByClaim}},
	{"deleted claim", "volume set claim<set", "-claim -set", "shop all", "claim set", nil},

	{"namespace", "volume -namespace", "namespace claim", "namespace", "", reasons{"namespace": NeededByClaim}},
	{"namespace and claim", "volume -namespace", "namespace claim", "shop all", "", reasons{"claim": BoundClaim, "namespace": NeededByClaim}},
	{"namespace without claims", "volume -namespace", "namespace", "shop all", "namespace", nil},
	{"namespace with another UID", "volume claim", "namespace2", "shop all", "namespace", nil},
	{"terminating namespace", "volume namespace!", "namespace2 claim", "namespace", "", reasons{"namespace": NeededByClaim}},
	{"owner of the namespace", "volume claim", "global namespace<global", "global", "", reasons{"global": NeededByClaim}},
	{"former owner of the namespace", "volume claim global namespace<global", "namespace -global", "namespace", "", reasons{"namespace": NeededByClaim}},
	{"volume after a claim with an owner", "volume config claim<config", "volume -claim -config", "all", "claim config", reasons{"volume": VolumeWithoutClaim}},
	{"newer volume", "", "volume claim", "volume", "", reasons{"volume": NeededByClaim}},
	{"volume of a former claim", "volume2", "volume claim", "volume", "", reasons{"volume": NeededByClaim}},
	{"changed volume", "volume claim", "volume", "volume", "volume", nil},
	{"volume before its claim", "volume claim", "volume -claim", "volume", "", reasons{"volume": VolumeWithoutClaim}},
	{"deleted volume without its claim", "volume claim", "-volume -claim", "volume", "", reasons{"volume": VolumeWithoutClaim}},
	{"volume after its claim", "volume claim", "volume -claim", "all", "claim volume", nil},
	{"volume with a terminating claim", "volume claim", "volume claim!", "volume", "", reasons{"volume": VolumeWithoutClaim}},
	{"volume with another claim", "volume claim", "-volume claim2", "volume", "", reasons{"volume": VolumeWithoutClaim}},
	{"encrypted volume", "volume* claim secret*", "-volume", "volume", "", reasons{"volume": VolumeWithoutClaim}},

	{"encrypted claim", "volume", "claim* set*", "shop all", "", reasons{"claim": BoundClaim, "set": MayOwnClaim}},
	{"encrypted claim, readable owner", "volume claim*", "set", "shop set", "", reasons{"set": MayOwnClaim}},
	{"encrypted claim with other owners", "volume claim*", "claim*", "shop claim", "", reasons{"claim": BoundClaim}},
	{"encrypted claim elsewhere", "volume claim*", "elsewhere*", "all", "elsewhere", nil},
	{"encrypted owner", "volume", "widget* set<widget claim<set", "widget", "", reasons{"widget": MayOwnClaim}},
	{"encrypted owner is changed", "volume claim* set*", "set*", "shop set", "set", nil},
	{"encrypted owner is created again", "volume claim* set*", "-set set*", "shop set", "", reasons{"set": MayOwnClaim}},
	{"encrypted without claims", "", "set* secret*", "shop all", "secret set", nil},
}

func claimScope(name string) Options {
	switch name {
	case "shop":
		return shop
	case "all":
		return Options{}
	}
	return Options{Keys: Prefix(registry + path.Dir(claimObjects[name].key) + "/")}
}

func TestRevert_deletesNoBoundClaim(t *testing.T) {
	withShop(t, func(f *fixture) {
		for _, tc := range claimCases {
			f.clear()
			f.arrange("namespace " + tc.target)
			target := f.revision()
			f.arrange(tc.later)

			var wantWritten []string
			for name := range strings.FieldsSeq(tc.written) {
				wantWritten = append(wantWritten, claimObjects[name].key)
			}
			slices.Sort(wantWritten)
			wantSkipped := reasons{}
			wantFailed := int64(0)
			for name, reason := range tc.skipped {
				wantSkipped[claimObjects[name].key] = reason
				if reason != Controlled {
					wantFailed++
				}
			}

			for scope := range strings.FieldsSeq(tc.scopes) {
				clear(f.skipped)
				p, written, err := f.planObjects(target, claimScope(scope))
				f.check(err)
				slices.Sort(written)
				if !slices.Equal(written, wantWritten) || !maps.Equal(f.skipped, wantSkipped) || p.Failed() != wantFailed {
					f.t.Errorf("%s, in %s: writes %v, skips %v and fails %d; want %v and %v",
						tc.name, scope, written, f.skipped, p.Failed(), wantWritten, wantSkipped)
				}
			}
		}
	})
}

// The pod with the ordinal 2 has the only bound claim.
func TestRevert_scalesNoBoundClaimAway(t *testing.T) {
	const set = "statefulsets/shop/db"
	spec := func(firstOrdinal, replicas int, whenScaled string) fields {
		return fields{
			"replicas": replicas, "ordinals": fields{"start": firstOrdinal},
			"volumeClaimTemplates":                 []fields{{"metadata": fields{"name": "data"}}},
			"persistentVolumeClaimRetentionPolicy": fields{"whenScaled": whenScaled},
		}
	}

	withShop(t, func(f *fixture) {
		for _, tc := range []struct {
			name          string
			target, later fields
			skipped       bool
		}{
			{"fewer replicas", spec(0, 2, "Delete"), spec(0, 3, "Delete"), true},
			{"the policy returns too", spec(0, 2, "Delete"), spec(0, 3, "Retain"), true},
			{"higher ordinals", spec(3, 3, "Delete"), spec(0, 3, "Delete"), true},
			{"claims are retained", spec(0, 2, "Retain"), spec(0, 3, "Delete"), false},
			{"more replicas", spec(0, 4, "Delete"), spec(0, 3, "Delete"), false},
			{"the pod stays", spec(0, 3, "Delete"), spec(0, 4, "Delete"), false},
			{"the pod is gone already", spec(0, 1, "Delete"), spec(0, 2, "Retain"), false},
			{"created with fewer replicas", spec(0, 2, "Delete"), nil, true},
			{"created with enough replicas", spec(0, 3, "Delete"), nil, false},
		} {
			f.clear()
			f.arrange("namespace volume")
			f.object("persistentvolumeclaims/shop/data-db-2", "PersistentVolumeClaim", "claim", nil, fields{"volumeName": "disk"})
			f.object(set, "StatefulSet", "set", nil, tc.target)
			target := f.revision()
			f.object(set, "StatefulSet", "set", nil, tc.later)
			if tc.later == nil {
				f.arrange("-set")
			}

			clear(f.skipped)
			p, written, err := f.planObjects(target, shop)
			f.check(err)
			skipped := f.skipped[set] == ScalesDown && p.Failed() == 1
			if skipped != tc.skipped || slices.Contains(written, set) == tc.skipped {
				f.t.Errorf("%s: writes %v, skips %v and fails %d", tc.name, written, f.skipped, p.Failed())
			}
		}
	})
}

func TestRevert_claimAfterThePreview(t *testing.T) {
	withShop(t, func(f *fixture) {
		target := f.revision()
		f.arrange("set")
		preview := f.revision()
		f.arrange("volume claim<set")

		f.expectWrites(target, Options{Namespace: "shop", Preview: preview}, "")
		f.expectSkipped(reasons{"statefulsets/shop/db": NeededByClaim})
	})
}

func TestRevert_claimsWithoutPermission(t *testing.T) {
	withShop(t, func(f *fixture) {
		target := f.revision()
		f.arrange("volume set claim<set widget")
		withWidget := f.revision()
		f.arrange("-widget")

		ctx := f.t.Context()
		must := func(_ any, err error) { f.check(err) }
		grant := func(prefix string) {
			keys := Prefix(registry + prefix)
			must(f.Client.RoleGrantPermission(ctx, "dev", keys.Key, keys.End, clientv3.PermissionType(clientv3.PermRead)))
		}
		for _, name := range []string{"root", "dev"} {
			must(f.Client.RoleAdd(ctx, name))
			must(f.Client.UserAdd(ctx, name, "password"))
			must(f.Client.UserGrantRole(ctx, name, name))
		}
		must(f.Client.RoleGrantPermission(ctx, "dev", "any", "", clientv3.PermissionType(clientv3.PermRead)))
		grant("statefulsets/")
		grant("example.com/")
		grant("persistentvolumeclaims/")
		must(f.Client.AuthEnable(ctx))

		login := &clientv3.AuthConfig{Username: "dev", Password: "password"}
		opts := client.Options{Endpoints: f.Client.Endpoints(), Dialer: testcluster.Dialer(f.t), Auth: login}
		dev, err := opts.Connect()
		f.check(err)
		defer dev.Close()
		f.Cluster = &Cluster{Client: dev, Timeout: f.Timeout}

		f.expectWrites(target, claimScope("set"), "")
		f.expectWrites(target, claimScope("claim"), "")
		f.expectWrites(withWidget, claimScope("widget"), "")
		f.expectSkipped(reasons{"statefulsets/shop/db": MayOwnClaim, "persistentvolumeclaims/shop/data": BoundClaim, "example.com/widgets/shop/a": Unchecked})
	})
}

func TestRevert_claimsUnderAnotherPrefix(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		f := start(t, nil)
		target := f.set("/a/b/persistentvolumeclaims/shop/data=k8s:enc:1 /a/c/namespaces/shop=k8s:enc:1")
		f.set("/a/b/statefulsets/shop/db=k8s:enc:1 /a/c/statefulsets/shop/db=k8s:enc:1")

		f.expectWrites(target, Options{Keys: Prefix("/a/")}, "/a/c/statefulsets/shop/db")
		f.expectSkipped(reasons{"/a/b/statefulsets/shop/db": MayOwnClaim})
	})
}

func TestRevert_retainedVolumeNeedsNoClaim(t *testing.T) {
	withShop(t, func(f *fixture) {
		claim := fields{"namespace": "shop", "name": "data", "uid": "gone"}
		f.object("persistentvolumes/retained", "PersistentVolume", "1", nil, fields{"claimRef": claim, "persistentVolumeReclaimPolicy": "Retain"})
		f.object("persistentvolumes/available", "PersistentVolume", "2", nil, fields{"persistentVolumeReclaimPolicy": "Delete"})
		target := f.revision()
		f.set(registry + "persistentvolumes/retained " + registry + "persistentvolumes/available")

		f.expectWrites(target, Options{}, "persistentvolumes/available persistentvolumes/retained")
	})
}

// While the user reads the preview, a StatefulSet creates a new claim. So the old one is not written after all.
func TestRevert_volumeLosesItsClaimAfterThePreview(t *testing.T) {
	withShop(t, func(f *fixture) {
		f.arrange("volume claim")
		target := f.revision()
		f.arrange("volume -claim")
		p := f.expectWrites(target, Options{}, "persistentvolumeclaims/shop/data persistentvolumes/disk")

		f.arrange("claim2")
		result, err := p.Apply(f.t.Context(), func(int64) {})
		f.check(err)
		f.expectSkipped(reasons{"persistentvolumeclaims/shop/data": Conflict, "persistentvolumes/disk": VolumeWithoutClaim})
		if result.Writes() != 0 {
			f.t.Errorf("%d keys were written", result.Writes())
		}
	})
}

func TestRevert_onlyDeletedNamesReplacedClaims(t *testing.T) {
	withShop(t, func(f *fixture) {
		claim := func(name, uid, volume string) {
			f.object("persistentvolumeclaims/shop/"+name, "PersistentVolumeClaim", uid, nil, fields{"volumeName": volume, "at": f.revision()})
		}
		for _, name := range []string{"empty", "pending", "rebound", "resized"} {
			claim(name, name, name)
		}
		target := f.revision()
		claim("empty", "new-1", "other")
		claim("pending", "new-2", "")
		claim("rebound", "new-3", "rebound")
		claim("resized", "resized", "resized")

		p := f.expectWrites(target, Options{Namespace: "shop", OnlyDeleted: true}, "")
		f.expectSkipped(reasons{"persistentvolumeclaims/shop/empty": ClaimReplaced, "persistentvolumeclaims/shop/pending": ClaimReplaced})
		if p.Failed() != 2 || p.Kept != 2 {
			f.t.Errorf("%d keys have failed, and %d are kept", p.Failed(), p.Kept)
		}
	})
}

// An import keeps bound claims, and writes what the other rules would skip.
func TestPlan_guardClaimsAlone(t *testing.T) {
	withShop(t, func(f *fixture) {
		f.arrange("volume widget")
		target := f.revision()
		f.arrange("set claim<set widget2")

		p := f.expectWrites(target, Options{GuardClaims: true}, "example.com/widgets/shop/a")
		f.expectSkipped(reasons{"persistentvolumeclaims/shop/data": BoundClaim, "statefulsets/shop/db": NeededByClaim})
		f.expectWarnings(p, nil)
	})
}
