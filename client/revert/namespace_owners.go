package revert

import (
	"slices"

	"github.com/conclave-kv/conclave/internal/kubernetes"
)

// hasHiddenOwners reports whether an entry may have an owner that its references do not lead to.
func (n *namespacePlan) hasHiddenOwners(e *entry) bool {
	o := e.object()
	return o.Unreadable || slices.ContainsFunc(o.Owners, func(uid string) bool { return n.byUID[uid] == nil })
}

// owners returns the objects of the namespace without which Kubernetes would delete an entry.
func (n *namespacePlan) owners(e *entry) (owners []*entry) {
	add := func(owner *entry) {
		if owner != nil {
			owners = append(owners, owner)
		}
	}

	o := e.object()
	for _, uid := range o.Owners {
		add(n.byUID[uid])
	}
	add(n.byUID[o.AccountUID])

	if n.hasHiddenOwners(e) || e.name.Resource == kubernetes.Endpoints { // which never have a reference
		for _, name := range namesakes(e.name) {
			add(n.byName[name])
		}
	}
	return owners
}

// changedOwners returns the owners that differ from the target.
func (n *namespacePlan) changedOwners(e *entry) []*entry {
	return slices.DeleteFunc(n.owners(e), func(owner *entry) bool { return same(owner.Before, owner.After) })
}

// isControlled reports whether a controller keeps an entry up to date.
func (n *namespacePlan) isControlled(e *entry) bool {
	if e.name.Resource == kubernetes.Endpoints {
		service := n.byName[serviceOf(e.name)]
		return service != nil && selectsPods(service.object())
	}

	derived := kindOf(e.name).derived
	if e.object().Unreadable && derived && len(n.owners(e)) > 0 {
		return true
	}
	return showsController(e.name, e.before) || (derived && (e.after.Controlled || n.awaitsAdoption(e)))
}

// awaitsAdoption reports whether an entry is an orphan of an owner that returns, as after kubectl delete --cascade=orphan.
func (n *namespacePlan) awaitsAdoption(e *entry) bool {
	return e.After == nil && slices.ContainsFunc(namesakes(e.name), func(name kubernetes.Key) bool {
		owner := n.byName[name]
		return owner != nil && owner.returns()
	})
}

// missingOwners returns the keys of an entry's owners, if all of them are cluster-scoped and no longer exist.
func (n *namespacePlan) missingOwners(e *entry) (keys []string) {
	for _, uid := range e.after.Owners {
		key, gone := n.outside.gone[uid]
		if !gone {
			return nil
		}
		keys = append(keys, key)
	}
	return keys
}

// leaveToController returns why an entry is left to its controller, or "".
//
// An existing object is never written, because its controller does not expect that: it ignores an EndpointSlice with
// a lower generation, and the deletion of a ReplicaSet stops all its pods at once. A missing one is created if it may
// hold data, or if it returns with its owner. Otherwise, its old status would make a rollout count pods that are gone.
func (n *namespacePlan) leaveToController(e *entry) Reason {
	switch {
	case e.name.Resource == leaseResource:
		return Controlled
	case !n.isControlled(e):
		return ""
	case e.name.Resource == "pods":
		// If the garbage collector saw the pod before its ReplicaSet, it would check the owners of that, remember that
		// the Deployment's UID was deleted (absentOwnerCache), and delete the ReplicaSet.
		return ControlledPod
	case n.outside.hasVolume(e.before) && e.after.UID != e.before.UID:
		return BoundClaim
	case e.Before != nil:
		return Controlled
	case kindOf(e.name).derived && !slices.ContainsFunc(n.owners(e), (*entry).returns):
		return Controlled
	}
	return ""
}

// absentOwners has the UIDs that the plan does not revert, and the reason for which their dependents are skipped.
type absentOwners map[string]Reason

// reasonFor returns why the garbage collector, or the controller of tokens, would delete an entry again, or "".
func (a absentOwners) reasonFor(e *entry) Reason {
	o := e.object()
	if reason := a[o.AccountUID]; reason != "" {
		return reason
	}
	if len(o.Owners) == 0 || slices.ContainsFunc(o.Owners, func(uid string) bool { return a[uid] == "" }) {
		return ""
	}
	return a[o.Owners[0]]
}

// add records an entry that is not written.
func (a absentOwners) add(e *entry) {
	recreated := areDifferentObjects(e.before, e.after)
	switch {
	case recreated, e.Skipped == ControlledPod, e.Skipped == OwnerRecreated:
		a[e.before.UID] = OwnerRecreated
		a[e.after.UID] = OwnerRecreated
	case e.returns():
		a[e.after.UID] = OwnerSkipped
	}
	delete(a, "")
}
