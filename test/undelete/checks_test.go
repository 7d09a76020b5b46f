package undelete

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// An outcome has what the checks compare the shop with after a revert.
type outcome struct {
	*shop
	target, before  state
	neighborBefore  state
	preview, result *report
}

// check waits for the controllers, and reports each fault. previous is the state before the last action, and
// stopped says how many pods of a workload that action may stop.
func (o *outcome) check(when string, previous state, stopped func(workload id) int) {
	o.t.Helper()
	all := o.trySettle() // which checks the Services
	all = slices.Concat(all, o.checkDeclared(), o.checkAvailability(previous, stopped), o.checkVolumes(), o.checkLists(), o.checkNeighbor())
	for _, fault := range all {
		o.t.Errorf("%s: %s", when, fault)
	}
}

// checkReport requires an exit code that matches the skipped keys, and only creations in the namespace.
func (o *outcome) checkReport() {
	if want := o.result.expectedExitCode(); o.result.exitCode != want {
		o.t.Errorf("report: the exit code is %d, want %d", o.result.exitCode, want)
	}
	for _, line := range o.result.listed {
		if verb, key, _ := strings.Cut(line, " "); verb != "create" || namespaceOf(key) != o.namespace {
			o.t.Errorf("others: the revert has listed %s", line)
		}
	}
}

// checkAdvice requires that the preview advises a restart if, and only if, a deleted owner has returned.
func (o *outcome) checkAdvice() {
	existed := o.before.uids()
	exists := o.now.uids()
	returned := map[string]bool{}
	for _, i := range o.target.ids() {
		for _, owner := range o.target[i].Metadata.OwnerReferences {
			if exists[owner.UID] && !existed[owner.UID] {
				returned[owner.UID] = true
			}
		}
	}

	if advised := restartAdvice.MatchString(o.preview.text); advised != (len(returned) > 0) {
		o.t.Errorf("report: the preview advises a restart: %t, and %d deleted owners have returned", advised, len(returned))
	}
}

// excused reports whether the revert has said that it leaves an object of people as it is.
// The reason controlled does not count, because no controller restores such an object.
func (o *outcome) excused(i id) bool {
	reason := o.result.skipped[i.key(o.namespace)]
	return reason != "" && reason != "controlled"
}

// lostHiddenOwner reports whether Kubernetes must delete an encrypted object again, because its owner is not back.
// The revert cannot know that, and only warns.
func (o *outcome) lostHiddenOwner(i id) bool {
	if !o.preview.warns("unknown_owners", i.key(o.namespace)) {
		return false
	}

	m := o.target[i].Metadata
	owner := m.Annotations["kubernetes.io/service-account.uid"]
	if len(m.OwnerReferences) > 0 {
		owner = m.OwnerReferences[0].UID
	}
	return owner != "" && !o.now.uids()[owner]
}

// checkDeclared requires that what people declared is unchanged if it existed, and otherwise equals the target or was reported.
func (o *outcome) checkDeclared() (f faults) {
	for _, i := range slices.Sorted(maps.Keys(o.declared)) {
		want := o.target[i]
		if o.before[i] != nil || o.excused(i) || o.lostHiddenOwner(i) {
			want = o.before[i]
		}
		if got := o.now[i].declaration(); got != want.declaration() {
			f.add("declared: %s (skipped: %q) is\n%s\nwant\n%s", i, o.result.skipped[i.key(o.namespace)], got, want.declaration())
		}
	}

	const lease = "leases/leader"
	if o.now[lease].declaration() != o.before[lease].declaration() {
		f.add("lease: the revert has written %s", lease)
	}
	return f
}

// checkAvailability requires that no workload has had fewer ready pods than an action allows.
func (o *outcome) checkAvailability(previous state, stopped func(workload id) int) (f faults) {
	fewest := o.plane.nodes.resetFewest(o.namespace)
	for _, i := range o.workloads(o.now) {
		app := i.name()
		allowed := min(len(previous.readyPods(app)), o.now.replicas(i)) - stopped(i)
		if fewest[app] < allowed {
			f.add("availability: %s has had %d ready pods, want at least %d", i, fewest[app], allowed)
		}
	}
	return f
}

// checkVolumes requires that no volume was deleted or has lost its claim, and that each claim has its old volume.
func (o *outcome) checkVolumes() (f faults) {
	for _, i := range o.before.ids(volumes) {
		if o.now[i] == nil {
			f.add("volumes: %s was deleted", i)
		}
	}
	for _, i := range o.before.ids(claims) {
		if o.now[i] == nil || o.now[i].Spec.VolumeName != o.before[i].Spec.VolumeName {
			f.add("volumes: %s has lost the volume that it had before the revert", i)
		}
	}

	for _, i := range o.target.ids(claims) {
		old := o.target[i]
		key := i.key(o.namespace)
		switch got := o.now[i]; {
		case o.excused(i) && o.preview.skipped[key] != "" && (got == nil) == (o.before[i] == nil):
		case got == nil:
			f.add("volumes: %s is missing (skipped: %q)", i, o.result.skipped[key])
		case got.Spec.VolumeName != old.Spec.VolumeName && o.before[i] == nil:
			f.add("volumes: %s was created again with an empty volume (skipped: %q)", i, o.result.skipped[key])
		case got.Spec.VolumeName != old.Spec.VolumeName:
			f.add("volumes: %s was replaced before the revert, which has not reported it", i)
		case o.before.volumeOf(old) == nil && !o.preview.warns("volume_gone", key):
			f.add("volumes: the volume of %s was deleted before the revert, which has not warned of it", i)
		}
	}
	return f
}

// checkLists lists every kind that the API server has in the namespace.
func (o *outcome) checkLists() (f faults) {
	var discovery struct {
		Groups []struct{ PreferredVersion struct{ GroupVersion string } }
	}
	testkit.Must(o.t, json.Unmarshal(o.do("GET", "/apis", ""), &discovery))
	groups := []string{core}
	for _, group := range discovery.Groups {
		groups = append(groups, "/apis/"+group.PreferredVersion.GroupVersion)
	}

	for _, group := range groups {
		var list struct {
			Resources []struct {
				Name       string
				Namespaced bool
				Verbs      []string
			}
		}
		testkit.Must(o.t, json.Unmarshal(o.do("GET", group, ""), &list))

		for _, resource := range list.Resources {
			if !resource.Namespaced || !slices.Contains(resource.Verbs, "list") {
				continue
			}
			if _, err := o.try("GET", group+"/namespaces/"+o.namespace+"/"+resource.Name, ""); err != nil {
				f.add("lists: %v", err)
			}
		}
	}
	return f
}

func (o *outcome) checkNeighbor() (f faults) {
	now := o.state(o.neighbor())
	sameVersion := func(a, b *object) bool { return a.Metadata.ResourceVersion == b.Metadata.ResourceVersion }
	if !maps.EqualFunc(now, o.neighborBefore, sameVersion) {
		f.add("others: the namespace %s has changed; it had %v, and has %v", o.neighbor(), o.neighborBefore.ids(), now.ids())
	}
	return f
}
