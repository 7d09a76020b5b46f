package revert

import (
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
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
	{"deleted claim", "volume set claim<set", "-claim -set", "shop all", "claim set", nil},
	{"volume after its claim", "volume claim", "-volume -claim", "all", "claim volume", nil},
	{"volume with its claim in place", "volume claim", "-volume", "volume", "volume", nil},
	{"volume after a claim with an owner", "volume config claim<config", "-volume -claim -config", "all", "claim config", reasons{"volume": VolumeWithoutClaim}},
	{"volume without its claim", "volume claim", "-volume -claim", "volume", "", reasons{"volume": VolumeWithoutClaim}},
	{"volume with a terminating claim", "volume claim", "-volume claim!", "volume", "", reasons{"volume": VolumeWithoutClaim}},
	{"volume with another claim", "volume claim", "-volume claim2", "volume", "", reasons{"volume": VolumeWithoutClaim}},
	{"encrypted volume", "volume* claim secret*", "-volume", "volume", "", reasons{"volume": VolumeWithoutClaim}},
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

func TestRevert_volumeNeedsItsClaim(t *testing.T) {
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
			for name, reason := range tc.skipped {
				wantSkipped[claimObjects[name].key] = reason
			}

			for scope := range strings.FieldsSeq(tc.scopes) {
				clear(f.skipped)
				p, written, err := f.planObjects(target, claimScope(scope))
				f.check(err)
				slices.Sort(written)
				if !slices.Equal(written, wantWritten) || !maps.Equal(f.skipped, wantSkipped) || p.Failed() != int64(len(wantSkipped)) {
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
			name    string
			target  fields
			skipped bool
		}{
			{"fewer replicas", spec(0, 2, "Delete"), true},
			{"higher ordinals", spec(3, 3, "Delete"), true},
			{"claims are retained", spec(0, 2, "Retain"), false},
			{"enough replicas", spec(0, 3, "Delete"), false},
		} {
			f.clear()
			f.arrange("namespace volume")
			f.object("persistentvolumeclaims/shop/data-db-2", "PersistentVolumeClaim", "claim", nil, fields{"volumeName": "disk"})
			f.object(set, "StatefulSet", "set", nil, tc.target)
			target := f.revision()
			f.arrange("-set")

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
		f.arrange("-volume -claim")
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

		p := f.expectWrites(target, shop, "")
		f.expectSkipped(reasons{"persistentvolumeclaims/shop/empty": ClaimReplaced, "persistentvolumeclaims/shop/pending": ClaimReplaced})
		if p.Failed() != 2 || p.Kept != 2 {
			f.t.Errorf("%d keys have failed, and %d are kept", p.Failed(), p.Kept)
		}
	})
}
