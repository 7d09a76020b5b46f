package revert

import (
	"slices"

	"github.com/conclave-kv/conclave/internal/kubernetes"
)

// returns reports whether the plan brings an entry back. That is known before its dependents are planned.
func (e *entry) returns() bool { return e.Before == nil && e.Skipped == "" }

// isAbsent reports whether the target's object stays deleted. e may be nil.
func (e *entry) isAbsent() bool {
	return e != nil && (e.Skipped != "" || areDifferentObjects(e.before, e.after))
}

// markOwners notes which objects own others in the target.
func (n *namespacePlan) markOwners() {
	for _, e := range n.byName {
		for _, uid := range e.after.Owners {
			if owner := n.byUID[uid]; owner != nil {
				owner.referenced = true
			}
		}
	}
}

// hasHiddenOwners reports whether an entry may have an owner that its references do not lead to.
func (n *namespacePlan) hasHiddenOwners(e *entry) bool {
	return e.after.Unreadable || slices.ContainsFunc(e.after.Owners, func(uid string) bool { return n.byUID[uid] == nil })
}

// owners returns the objects of the namespace without which Kubernetes would delete an entry.
func (n *namespacePlan) owners(e *entry) []*entry {
	var owners []*entry
	for _, uid := range e.after.Owners {
		owners = append(owners, n.byUID[uid])
	}
	owners = append(owners, n.byUID[e.after.AccountUID])

	if n.hasHiddenOwners(e) || e.name.Resource == kubernetes.Endpoints { // which never have a reference
		for _, name := range namesakes(e.name) {
			owners = append(owners, n.byName[name])
		}
	}
	return slices.DeleteFunc(owners, func(owner *entry) bool { return owner == nil })
}

// isDerived reports whether a controller can recompute all of an entry.
func (n *namespacePlan) isDerived(e *entry) bool {
	kind := kindOf(e.name)
	switch {
	case !kind.derived:
		return false
	case e.name.Resource == kubernetes.Endpoints:
		return slices.ContainsFunc(n.owners(e), func(service *entry) bool { return selectsPods(service.after) })
	case e.after.Unreadable:
		return kind.alwaysControlled || len(n.owners(e)) > 0
	}
	return e.after.Controlled
}

// selectsPods reports whether a controller may maintain the Endpoints of a Service.
func selectsPods(service kubernetes.Object) bool { return service.HasSelector || service.Unreadable }

// missingOwner returns the key of an entry's first owner, if all of them are cluster-scoped and no longer exist.
func (n *namespacePlan) missingOwner(e *entry) string {
	owners := e.after.Owners
	if len(owners) == 0 || slices.ContainsFunc(owners, func(uid string) bool { return n.gone[uid] == "" }) {
		return ""
	}
	return n.gone[owners[0]]
}

// lacksOwners reports whether the garbage collector, or the controller of tokens, would delete an entry again.
func (n *namespacePlan) lacksOwners(e *entry) bool {
	hasOwner := slices.ContainsFunc(e.after.Owners, func(uid string) bool { return !n.byUID[uid].isAbsent() })
	return (len(e.after.Owners) > 0 && !hasOwner) || n.byUID[e.after.AccountUID].isAbsent()
}

// checkOwners returns why a deleted entry does not come back, or "".
func (n *namespacePlan) checkOwners(e *entry) Reason {
	derived := n.isDerived(e)
	n.derived[string(e.Key)] = derived

	switch {
	case e.name.Resource == "leases": // an old one names an old leader
		return Controlled
	case derived && e.name.Resource == "pods":
		// If the garbage collector saw the pod before its ReplicaSet, it would check the owners of that, remember that
		// the Deployment's UID was deleted (absentOwnerCache), and delete the ReplicaSet.
		return Controlled
	case n.lacksOwners(e):
		return OwnerSkipped
	case derived && !slices.ContainsFunc(n.owners(e), (*entry).returns):
		return Controlled // its old status would make a rollout count pods that are gone
	}

	if owner := n.missingOwner(e); owner != "" {
		n.MissingOwners[owner] = true
		return OwnerMissing
	}
	return ""
}
