package revert

import (
	"cmp"
	"context"
	"slices"

	"github.com/conclave-kv/conclave/internal/kubernetes"
)

// A claimGuard skips the changes that would cost a bound PersistentVolumeClaim its volume, because no undo could
// bring the data back. It sees the changes in the order of their writes, so a revert is safe wherever it stops.
type claimGuard struct {
	keyspaces *keyspaces
	removed   map[string]bool              // the UIDs that the plan deletes or overwrites
	written   map[string][]string          // the owners of each UID that the plan creates, or gives other owners
	planned   map[string]kubernetes.Object // the claims and namespaces that the plan writes, by key; the zero Object for a deletion
}

func newClaimGuard(s *keyspaces) *claimGuard {
	return &claimGuard{keyspaces: s, removed: map[string]bool{}, written: map[string][]string{}, planned: map[string]kubernetes.Object{}}
}

// An effect describes how a change affects a Kubernetes object.
type effect struct {
	before, after kubernetes.Object
	deletes       bool // the key is deleted, or the object starts to terminate
	removes       bool // the object is deleted, or may be overwritten with another one
	reowns        bool // the object stays, with other owners
	rebinds       bool // a volume loses its claim
	scalesDown    bool // a StatefulSet may lose pods, and delete their claims
	hidden        bool // an object is overwritten, and a value is unreadable
}

func effectOf(c *objectChange) effect {
	e := effect{before: c.before, after: c.after}
	exists := isObject(e.before)
	e.deletes = (exists && c.After == nil) || (e.after.Terminating && !e.before.Terminating)
	e.hidden = exists && c.After != nil && (e.before.Unreadable || e.after.Unreadable)

	// Without UIDs, only create_revision shows that a key may have been deleted and created again.
	mayBeAnother := e.hidden && c.Before.CreateRevision != c.After.CreateRevision
	e.removes = e.deletes || mayBeAnother || areDifferentObjects(e.before, e.after)
	e.reowns = exists && !e.removes && len(e.after.Owners) > 0 && !slices.Equal(e.before.Owners, e.after.Owners)
	e.rebinds = e.before.ClaimUID != "" && e.before.ClaimUID != e.after.ClaimUID
	e.scalesDown = scalesDown(e.before.StatefulSet, e.after.StatefulSet)
	return e
}

func scalesDown(before, after *kubernetes.StatefulSet) bool {
	switch {
	case after == nil || !after.DeletesWhenScaled:
		return false
	case before == nil:
		return true // it may adopt more pods than it has replicas
	}
	return after.FirstOrdinal > before.FirstOrdinal || after.FirstOrdinal+after.Replicas < before.FirstOrdinal+before.Replicas
}

// scalesAway reports whether the StatefulSet would remove the pod of a claim, and delete the claim with it.
func (e effect) scalesAway(claim string) bool {
	if !e.scalesDown {
		return false
	}

	before, after := e.before.StatefulSet, e.after.StatefulSet
	ordinal, belongs := after.Ordinal(claim)
	podMayExist := before == nil || before.HasPod(ordinal)
	return belongs && podMayExist && !after.HasPod(ordinal)
}

// check is the rule that skips a change if it endangers a claim. Otherwise, it counts the change as written.
func (g *claimGuard) check(ctx context.Context, c *objectChange) (Reason, error) {
	e := effectOf(c)
	undo := g.record(e)
	reason, err := g.danger(ctx, c.keyspace, c.name, e)
	if reason != "" || err != nil {
		undo()
		return reason, err
	}

	if c.name.Resource == kubernetes.Claims || c.name == kubernetes.Namespace(c.name.Name) {
		g.planned[string(c.Key)] = c.after
	}
	return "", nil
}

// record adds an effect to the planned state, and returns a function that takes it back.
func (g *claimGuard) record(e effect) (undo func()) {
	if e.removes && e.before.UID != "" {
		g.removed[e.before.UID] = true
	}
	if e.after.UID != "" && !e.deletes && (e.reowns || e.after.UID != e.before.UID) {
		g.written[e.after.UID] = e.after.Owners
	}
	return func() {
		delete(g.removed, e.before.UID)
		delete(g.written, e.after.UID)
	}
}

// danger returns why a recorded effect must be skipped, or "".
func (g *claimGuard) danger(ctx context.Context, k *keyspace, name kubernetes.Key, e effect) (Reason, error) {
	harmless := !e.removes && !e.reowns && !e.rebinds && !e.scalesDown && !e.hidden
	if harmless || k == nil {
		return "", nil
	}
	if k.forbidden {
		return dangerWithoutClaims(name, e), nil
	}

	claims := k.claimsWithin(name)
	if reason := directDanger(claims, name, e); reason != "" {
		return reason, nil
	}
	if !e.removes && !e.reowns {
		return "", nil
	}
	if reason, err := g.namespaceDanger(ctx, k, name, e); reason != "" || err != nil {
		return reason, err
	}
	return g.collectorDanger(ctx, k, claims, name, e)
}

// namespaceDanger checks whether the garbage collector would delete a namespace that has claims. Its owners are
// cluster-scoped.
func (g *claimGuard) namespaceDanger(ctx context.Context, k *keyspace, name kubernetes.Key, e effect) (Reason, error) {
	if name.Namespace != "" {
		return "", nil
	}

	for namespace := range k.byNamespace {
		key := kubernetes.Namespace(namespace)
		current, err := g.keyspaces.get(ctx, k, key)
		if isForbidden(err) {
			return MayOwnClaim, nil
		} else if err != nil {
			return "", err
		}

		planned := g.planned[k.prefix+key.Path()]
		if key == name {
			planned = e.after
		}
		if len(current.Owners)+len(planned.Owners) == 0 {
			continue
		}

		if err := g.keyspaces.readOwners(ctx, k); err != nil {
			return "", err
		}
		if k.owners == nil {
			return MayOwnClaim, nil
		}
		if !newOwnerWalk(g, k).survives(cmp.Or(planned.UID, current.UID)) {
			return NeededByClaim, nil
		}
	}
	return "", nil
}

// dangerWithoutClaims is danger for a user who may not read the claims.
func dangerWithoutClaims(name kubernetes.Key, e effect) Reason {
	isClaim := name.Resource == kubernetes.Claims
	switch {
	case isClaim && (e.before.Volume != "" || e.before.Unreadable):
		return BoundClaim
	case e.removes, e.reowns, e.rebinds, e.scalesDown, isClaim, name.Resource == kubernetes.Volumes:
		return MayOwnClaim
	}
	return ""
}

// directDanger checks a change of a claim itself, of its volume, of its namespace, or of the StatefulSet that uses it.
func directDanger(claims []claim, name kubernetes.Key, e effect) Reason {
	for _, c := range claims {
		isVolume := name.Resource == kubernetes.Volumes && (c.Unreadable || c.Volume == name.Name)
		isNamespace := name == kubernetes.Namespace(c.name.Namespace)
		switch {
		case name == c.name && (e.removes || e.hidden):
			return BoundClaim
		case isVolume && (e.removes || e.rebinds || e.hidden):
			return NeededByClaim
		case isNamespace && (e.deletes || (e.removes && e.hidden)):
			return NeededByClaim
		case e.scalesAway(c.name.Name):
			return ScalesDown
		}
	}
	return ""
}

// collectorDanger checks whether the garbage collector would delete a claim.
func (g *claimGuard) collectorDanger(ctx context.Context, k *keyspace, claims []claim, name kubernetes.Key, e effect) (Reason, error) {
	var reason Reason
	for _, c := range claims {
		if !c.Unreadable && len(c.Owners) == 0 && len(g.written[c.UID]) == 0 {
			continue
		}
		if err := g.keyspaces.readOwners(ctx, k); err != nil {
			return "", err
		}
		if k.owners == nil {
			return MayOwnClaim, nil
		}

		walk := newOwnerWalk(g, k)
		collected := !c.Unreadable && !walk.survives(c.UID)
		switch {
		case collected && name == c.name:
			return BoundClaim, nil
		case collected:
			return NeededByClaim, nil
		}

		ownersHidden := c.Unreadable || (walk.metUnknown && k.hasUnreadable(c.name.Namespace))
		if ownersHidden && (e.removes || !walk.survives(e.after.UID)) {
			reason = MayOwnClaim
		}
	}
	return reason, nil
}

// An ownerWalk predicts the garbage collector, which deletes an object once all its owners are gone.
type ownerWalk struct {
	guard      *claimGuard
	keyspace   *keyspace
	results    map[string]bool
	metUnknown bool // an object has an owner that is missing or unreadable
}

func newOwnerWalk(g *claimGuard, k *keyspace) *ownerWalk {
	return &ownerWalk{guard: g, keyspace: k, results: map[string]bool{}}
}

// survives reports whether an object outlasts the planned changes. It must do so with both its current and its
// planned owners, because its write may be skipped, and a controller may adopt it again.
func (w *ownerWalk) survives(uid string) bool {
	if result, visited := w.results[uid]; visited {
		return result
	}
	current, exists := w.keyspace.owners[uid]
	planned, written := w.guard.written[uid]
	if w.guard.removed[uid] || (!exists && !written) {
		return false
	}

	w.results[uid] = true // the garbage collector leaves a cycle alone
	keptNow := w.keep(w.known(current))
	keptLater := w.keep(planned)
	w.results[uid] = keptNow && keptLater
	return w.results[uid]
}

// known returns the owners that are readable objects. The others may be missing, so they keep nothing.
func (w *ownerWalk) known(owners []string) (known []string) {
	for _, uid := range owners {
		if _, exists := w.keyspace.owners[uid]; exists {
			known = append(known, uid)
		} else {
			w.metUnknown = true
		}
	}
	return known
}

// keep reports whether an object with these owners stays.
func (w *ownerWalk) keep(owners []string) bool {
	return len(owners) == 0 || slices.ContainsFunc(owners, w.survives)
}
