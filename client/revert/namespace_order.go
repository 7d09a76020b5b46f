package revert

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-kv/conclave/internal/kubernetes"
)

// A position orders an object among those with the same owner, or among those without one.
type position struct {
	rank    rank
	ordinal int // of a StatefulSet's claim

	// Only the first dependent of a kind shares its owner's transaction. That should be the one in use: not an idle
	// ReplicaSet, and otherwise the newest.
	resource string
	idle     bool
	created  int64

	name string
}

func (a position) compare(b position) int {
	return cmp.Or(
		cmp.Compare(a.rank, b.rank),
		cmp.Compare(a.ordinal, b.ordinal),
		cmp.Compare(a.resource, b.resource),
		falseFirst(a.idle, b.idle),
		cmp.Compare(b.created, a.created),
		cmp.Compare(a.name, b.name),
	)
}

func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// A place has the positions of an object's owners, from the top down, and then its own. So an owner is directly followed
// by its dependents: the garbage collector deletes one that comes too early, and a controller replaces one that comes late.
type place []position

func comparePlaces(a, b place) int { return slices.CompareFunc(a, b, position.compare) }

// sort puts each deleted entry after all its owners.
func (n *namespacePlan) sort() {
	for _, e := range n.deleted {
		n.locate(e)
	}
	slices.SortFunc(n.deleted, func(a, b *entry) int { return comparePlaces(a.place, b.place) })
}

// locate sets the place of an entry and of its owners.
func (n *namespacePlan) locate(e *entry) {
	if e.place != nil { // which also ends a cycle of owners
		return
	}
	e.place = n.placeWithoutOwner(e)

	var last *entry
	for _, owner := range n.owners(e) {
		if owner.Before != nil {
			continue
		}
		n.locate(owner)
		if last == nil || comparePlaces(owner.place, last.place) > 0 {
			last = owner
		}
	}
	if last == nil {
		return
	}

	own := position{
		rank: kindOf(e.name).rank, resource: e.name.Resource, name: e.name.Name,
		idle: e.after.Idle, created: e.After.CreateRevision,
	}
	if last.name.Resource == "statefulsets" && e.name.Resource == kubernetes.Claims {
		e.ownClaim = true
		own.ordinal, _ = strconv.Atoi(e.name.Name[strings.LastIndexByte(e.name.Name, '-')+1:]) // 0 for any other name
	}
	e.place = append(slices.Clone(last.place), own)
}

func (n *namespacePlan) placeWithoutOwner(e *entry) place {
	own := position{rank: kindOf(e.name).rank, resource: e.name.Resource, name: e.name.Name}
	if n.hasHiddenOwners(e) {
		own.rank = kindOf(e.name).hiddenRank
	}

	// Kubernetes creates these two as soon as the namespace exists.
	switch e.name.Resource + "/" + e.name.Name {
	case "serviceaccounts/default", "configmaps/kube-root-ca.crt":
		own.rank = kindOf(e.name).rank
		return place{{rank: rankNamespace, resource: "namespaces", name: e.name.Namespace}, own}
	}
	return place{own}
}

// assignGroups puts sorted entries into groups of an owner and its next dependents, with one object of each kind at
// most. The exception is a StatefulSet's own claims, because it may start all its pods at once.
func assignGroups(entries []*entry) {
	var resources []string // of the current group
	group := 0
	depth := math.MaxInt
	for _, e := range entries {
		leavesOwner := len(e.place) < depth || len(e.place) == 1
		repeatsKind := slices.Contains(resources, e.name.Resource) && !e.ownClaim
		if leavesOwner || repeatsKind {
			group++
			resources = nil
		}

		e.group = group
		if !slices.Contains(resources, e.name.Resource) {
			resources = append(resources, e.name.Resource)
		}
		depth = len(e.place)
	}
}
