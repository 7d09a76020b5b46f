package revert

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/conclave-kv/conclave/internal/pb/kubernetes"
)

// Errors of a plan with Options.Namespace.
var (
	ErrNoNamespace       = errors.New("neither the cluster nor the target has the namespace")
	ErrTerminating       = errors.New("the namespace is still terminating")
	ErrTargetTerminating = errors.New("the namespace was already terminating at the target")
)

// A namespacePlan collects the differences in one Kubernetes namespace, because their order is not that of
// their keys. It keeps them in memory.
type namespacePlan struct {
	*Plan
	entries []*entry
	own     *entry                  // the Namespace object, even if it does not differ
	names   map[kubernetes.Key]bool // of all objects in the namespace
	outside surroundings
}

// An entry is the change of one object.
type entry struct {
	Change
	current       *mvccpb.KeyValue
	name          kubernetes.Key
	before, after kubernetes.Object
	place         place
}

// object returns the object that the change writes or deletes.
func (e *entry) object() kubernetes.Object {
	if e.After == nil {
		return e.before
	}
	return e.after
}

// fillNamespace is fill for Options.Namespace.
func (p *Plan) fillNamespace(ctx context.Context, out *bufio.Writer) error {
	n := &namespacePlan{Plan: p, names: map[kubernetes.Key]bool{}, outside: newSurroundings()}
	if err := p.merge(ctx, n.collect); err != nil {
		return err
	}
	if err := n.checkNamespace(); err != nil {
		return err
	}

	sortOwnersFirst(n.entries)
	assignGroups(n.entries)
	n.skipManaged()
	n.protectNamespace()

	for _, e := range n.entries {
		e.concerns = n.outside.concerns(e)
		if err := p.planChange(ctx, out, e.Change, e.current); err != nil {
			return err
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
	if !inside || n.opts.OnlyDeleted || same(c.Before, c.After) {
		n.outside.add(name, c.Before)
	}
	if !inside {
		return nil
	}

	n.names[name] = true
	e := &entry{Change: c, current: current, name: name, before: objectOf(c.Before), after: objectOf(c.After)}
	if name == kubernetes.Namespace(n.opts.Namespace) {
		n.own = e
	}
	if !same(c.Before, c.After) {
		n.entries = append(n.entries, e)
	}
	return nil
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
	case n.own.after.Terminating && !n.keeps(n.own.Change):
		return ErrTargetTerminating
	}
	return nil
}

// skipManaged skips the objects that a controller replaces, or that the garbage collector would delete.
// Owners must precede their dependents.
func (n *namespacePlan) skipManaged() {
	// The UIDs of owners that stay although they are not in the target, or that do not come back.
	unreverted := map[string]bool{}
	isReverted := func(uid string) bool { return !unreverted[uid] }

	for _, e := range n.entries {
		o := e.object()
		recreated := areDifferentObjects(e.before, e.after)
		switch {
		case n.isControlledPod(e):
			e.Skipped = ControlledPod
		case recreated && (n.keeps(e.Change) || e.before.MayOwnPods()): // planChange keeps or skips it
		case len(o.Owners) > 0 && !slices.ContainsFunc(o.Owners, isReverted):
			e.Skipped = OwnerRecreated
		default:
			continue
		}
		unreverted[e.before.UID] = true
		unreverted[e.after.UID] = true
	}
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
