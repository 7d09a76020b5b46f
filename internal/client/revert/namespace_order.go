package revert

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/pb/kubernetes"
)

// A family is an object without an owner, with all its dependents. Apply writes it in one transaction if it fits.
// The garbage collector deletes a dependent that precedes its owner, and a controller creates its own if one comes late.
type family struct {
	rank rank
	root string // the key of that object
}

// A rank orders families.
type rank int

const (
	rankNamespace rank = iota // with the objects that Kubernetes creates in each namespace
	rankPlain                 // what workloads and operators expect to find, such as Secrets and claims
	rankCustom
	rankUnreadableClaim // a custom resource may own it, and a StatefulSet would replace it
	rankWorkload
	rankUnknownOwner
)

// A place is the position of a change in a plan.
type place struct {
	family family
	depth  int
}

func (a place) compare(b place) int {
	return cmp.Or(cmp.Compare(a.family.rank, b.family.rank), cmp.Compare(a.family.root, b.family.root), cmp.Compare(a.depth, b.depth))
}

// workloads are the directories of the built-in kinds that own pods.
var workloads = []string{"controllers", "cronjobs", "daemonsets", "deployments", "jobs", "replicasets", "statefulsets"}

// namedAfter lists the possible owners of objects that controllers name OWNER-SUFFIX.
var namedAfter = map[string][]string{
	"replicasets":         {"deployments"},
	"jobs":                {"cronjobs"},
	"controllerrevisions": {"statefulsets", "daemonsets"},
	"endpointslices":      {"services/specs"},
	"pods":                {"replicasets", "statefulsets", "daemonsets", "jobs", "controllers"},
}

// An ownerIndex finds the changes of an object's owners.
type ownerIndex struct {
	byUID  map[string]*entry
	byName map[kubernetes.Key]*entry
	placed map[*entry]bool
}

// sortOwnersFirst sorts entries by family, and each after all its owners.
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
		e.place = slices.MaxFunc(owners, place.compare)
		e.place.depth++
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
	switch e.name.Resource + "/" + e.name.Name {
	case "serviceaccounts/default", "configmaps/kube-root-ca.crt":
		return place{family: family{rank: rankNamespace}, depth: 1}
	}

	o := e.object()
	r := rankPlain
	switch {
	case e.name.Namespace == "":
		return place{family: family{rank: rankNamespace}}
	case len(o.Owners) > 0:
		r = rankUnknownOwner
	case e.name.Definition() != "":
		r = rankCustom
	case slices.Contains(workloads, e.name.Resource):
		r = rankWorkload
	case o.Unreadable && e.name.Resource == "persistentvolumeclaims":
		r = rankUnreadableClaim
	case o.Unreadable:
		r = rankUnknownOwner
	}
	return place{family: family{rank: r, root: string(e.Key)}}
}
