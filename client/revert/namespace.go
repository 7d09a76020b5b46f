package revert

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/conclave-kv/conclave/internal/kubernetes"
)

// Errors of a plan with Options.Namespace.
var (
	ErrNoNamespace       = errors.New("neither the cluster nor the target has the namespace")
	ErrTerminating       = errors.New("the namespace is still terminating")
	ErrTargetTerminating = errors.New("the namespace was already terminating at the target")
)

// A namespacePlan collects the differences in one Kubernetes namespace, because their order is not that of
// their keys. It keeps the namespace in memory.
type namespacePlan struct {
	*Plan
	entries []*entry // those that differ
	own     *entry   // the Namespace object, even if it does not differ
	outside surroundings

	// These have all objects of the namespace, at the preview revision and in the target.
	byName map[kubernetes.Key]*entry
	byUID  map[string]*entry
}

// An entry is the change of one object in the namespace.
type entry struct {
	objectChange
	current  *mvccpb.KeyValue
	place    place
	ownClaim bool // it is a claim, and follows its StatefulSet
}

// fillNamespace is fill for Options.Namespace.
func (p *Plan) fillNamespace(ctx context.Context, out *bufio.Writer) error {
	n := &namespacePlan{Plan: p, byName: map[kubernetes.Key]*entry{}, byUID: map[string]*entry{}, outside: newSurroundings()}
	if err := p.merge(ctx, n.collect); err != nil {
		return err
	}
	if err := n.checkNamespace(); err != nil {
		return err
	}

	n.sort()
	assignGroups(n.entries)
	n.markOwners()
	for _, e := range n.entries {
		e.Skipped = n.leaveToController(e)
		if kindOf(e.name).derived && n.isControlled(e) {
			p.derived[string(e.Key)] = true
		}
	}
	n.protectNamespace()

	absent := absentOwners{}
	for _, e := range n.entries {
		if reason := absent.reasonFor(e); reason != "" && e.Skipped != ControlledPod {
			e.Skipped = reason
		}
		if e.Skipped == "" && len(n.missingOwners(e)) > 0 {
			e.Skipped = OwnerMissing
		}
		e.concerns = n.outside.concerns(e)
		if err := p.planChange(ctx, out, e.Change, e.current); err != nil {
			return err
		}

		if e.Skipped == OwnerMissing && !p.keeps(*e.Change) {
			p.MissingOwners[n.missingOwners(e)[0]] = true
		}
		if e.Skipped != "" || p.keeps(*e.Change) {
			absent.add(e)
		}
	}
	return nil
}

func (n *namespacePlan) collect(c Change, current *mvccpb.KeyValue) error {
	name := kubernetes.ParseKey(strings.TrimPrefix(string(c.Key), n.opts.Keys.Key))
	if name == kubernetes.Namespace("kube-system") {
		before := objectOf(c.Before)
		after := objectOf(c.After)
		n.SameKubernetes = before.UID != "" && before.UID == after.UID
		n.OtherKubernetes = areDifferentObjects(before, after)
	}

	// An object that the revert changes or deletes is no obstacle.
	inside := name.In(n.opts.Namespace)
	differs := !same(c.Before, c.After)
	if !inside || n.opts.OnlyDeleted || !differs {
		n.outside.add(name, c.Before)
	}
	if !inside && differs && name.Namespace == "" {
		n.outside.addDifference(newObjectChange(&c))
	}
	if !inside {
		return nil
	}

	e := &entry{objectChange: newObjectChange(&c), current: current}
	e.name = name
	n.byName[name] = e
	n.byUID[e.before.UID] = e
	n.byUID[e.after.UID] = e
	delete(n.byUID, "")

	if name == kubernetes.Namespace(n.opts.Namespace) {
		n.own = e
	}
	if differs {
		n.entries = append(n.entries, e)
	}
	return nil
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

// checkNamespace refuses a namespace whose controller would delete what the revert writes.
func (n *namespacePlan) checkNamespace() error {
	if n.own == nil {
		return fmt.Errorf("%w: there is no key %q", ErrNoNamespace, n.opts.Keys.Key+"namespaces/"+n.opts.Namespace)
	}

	current := objectOf(n.own.current)
	n.MayBeTerminating = current.Unreadable
	switch {
	case current.Terminating:
		return ErrTerminating
	case n.own.after.Terminating && !n.keeps(*n.own.Change):
		return ErrTargetTerminating
	}

	if owners := n.missingOwners(n.own); n.own.current == nil && len(owners) > 0 {
		return fmt.Errorf("the owner of the namespace no longer exists, so Kubernetes would delete the namespace again: first revert the key %q", owners[0])
	}
	return nil
}

// protectNamespace keeps the Namespace object if objects that changed after the preview would remain without it.
func (n *namespacePlan) protectNamespace() {
	remains := func(e *entry) bool {
		changed := e.current != nil && e.current.ModRevision != e.Before.GetModRevision()
		return changed && e.Skipped == "" && e.current.Lease == 0
	}
	if n.own.After == nil && slices.ContainsFunc(n.entries, remains) {
		n.own.Skipped = NamespaceInUse
	}
}
