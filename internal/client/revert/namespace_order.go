package revert

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/pb/kubernetes"
)

// A rank orders the objects without an owner.
type rank int

const (
	rankNamespace rank = iota // with the objects that Kubernetes creates in each namespace
	rankPlain                 // what workloads and operators expect to find, such as Secrets and claims
	rankCustom
	rankUnreadableClaim // a custom resource may own it, and a StatefulSet would replace it
	rankWorkload
	rankUnknownOwner
)

// A place is the position of a change in a plan: directly after its owner, or after the dependents that precede it.
// The garbage collector deletes a dependent that precedes its owner, and a controller creates its own if one comes late.
type place struct {
	rank rank
	path []string // the sort keys of its owners, from the top down, and its own
}

func (a place) compare(b place) int {
	return cmp.Or(cmp.Compare(a.rank, b.rank), slices.Compare(a.path, b.path))
}

// below returns the place of a dependent. Only the first one of a kind shares its owner's transaction, so that
// should be the one in use: not an idle ReplicaSet, and otherwise the newest.
func (a place) below(e *entry) place {
	age := math.MaxInt64 - cmp.Or(e.After, e.Before).CreateRevision
	key := fmt.Sprintf("%s %t %019d %s", e.name.Resource, e.object().Idle, age, e.name.Name)
	return place{rank: a.rank, path: append(slices.Clone(a.path), key)}
}

// assignGroups puts sorted entries into groups of an owner and its next dependents, with one object of each kind at most.
func assignGroups(entries []*entry) {
	var resources []string // of the current group
	group := 0
	depth := math.MaxInt
	for _, e := range entries {
		leavesOwner := len(e.place.path) < depth || len(e.place.path) == 1
		if leavesOwner || slices.Contains(resources, e.name.Resource) {
			group++
			resources = nil
		}

		e.group = group
		resources = append(resources, e.name.Resource)
		depth = len(e.place.path)
	}
}

// workloads are the directories of the built-in kinds that own pods.
var workloads = []string{"controllers", "cronjobs", "daemonsets", "deployments", "jobs", "replicasets", "statefulsets"}

// namedAfter lists the possible owners of objects that controllers name OWNER-SUFFIX.
var namedAfter = map[string][]string{
	"replicasets":         {"deployments"},
	"jobs":                {"cronjobs"},
	"controllerrevisions": {"statefulsets", "daemonsets"},
	"endpointslices":      {"services/specs"},
}

// An ownerIndex finds the changes of an object's owners.
type ownerIndex struct {
	byUID  map[string]*entry
	byName map[kubernetes.Key]*entry
	placed map[*entry]bool
}

// sortOwnersFirst sorts each entry after all its owners.
func sortOwnersFirst(entries []*entry) {
	index := ownerIndex{byUID: map[string]*entry{}, byName: map[kubernetes.Key]*entry{}, placed: map[*entry]bool{}}
	for _, e := range entries {
		index.byUID[e.before.UID] = e
		index.byUID[e.after.UID] = e
		index.byName[e.name] = e
	}
	delete(index.byUID, "")

	for _, e := range entries {
		index.locate(e)
	}
	slices.SortStableFunc(entries, func(a, b *entry) int { return a.place.compare(b.place) })
}

// locate sets the place of an entry and of its owners.
func (x ownerIndex) locate(e *entry) place {
	if x.placed[e] { // which also ends a cycle of owners
		return e.place
	}
	x.placed[e] = true
	e.place = placeWithoutOwner(e)

	var owners []place
	for _, owner := range x.owners(e) {
		owners = append(owners, x.locate(owner))
	}
	if len(owners) > 0 {
		e.place = slices.MaxFunc(owners, place.compare).below(e)
	}
	return e.place
}

func (x ownerIndex) owners(e *entry) (owners []*entry) {
	o := e.object()
	for _, uid := range o.Owners {
		if owner := x.byUID[uid]; owner != nil {
			owners = append(owners, owner)
		}
	}

	// Endpoints belong to a Service without a reference. Names also help if encryption hides a reference or a UID.
	name := e.name.Name
	var resources []string
	switch hidden := o.Unreadable || len(owners) < len(o.Owners); {
	case e.name.Resource == "services/endpoints":
		resources = []string{"services/specs"}
	case hidden:
		resources = namedAfter[e.name.Resource]
		name = name[:max(0, strings.LastIndexByte(name, '-'))]
	}

	for _, resource := range resources {
		if owner := x.byName[kubernetes.Key{Resource: resource, Namespace: e.name.Namespace, Name: name}]; owner != nil {
			owners = append(owners, owner)
		}
	}
	return owners
}

func placeWithoutOwner(e *entry) place {
	namespace := place{rank: rankNamespace, path: []string{""}}
	switch e.name.Resource + "/" + e.name.Name {
	case "serviceaccounts/default", "configmaps/kube-root-ca.crt":
		return namespace.below(e)
	}

	o := e.object()
	r := rankPlain
	switch {
	case e.name.Namespace == "":
		return namespace
	case len(o.Owners) > 0:
		r = rankUnknownOwner
	case e.name.Definition() != "":
		r = rankCustom
	case slices.Contains(workloads, e.name.Resource):
		r = rankWorkload
	case o.Unreadable && e.name.Resource == claimResource:
		r = rankUnreadableClaim
	case o.Unreadable:
		r = rankUnknownOwner
	}
	return place{rank: r, path: []string{string(e.Key)}}
}
