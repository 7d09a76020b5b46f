package revert

import (
	"bufio"
	"context"
	"errors"
	"fmt"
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

// A namespacePlan collects the objects of one Kubernetes namespace in memory, because their order is not that of their keys.
type namespacePlan struct {
	*Plan
	deleted, existing []*entry // at the preview revision

	byName map[kubernetes.Key]*entry
	byUID  map[string]*entry // as in the target
	gone   map[string]string // the keys of the cluster-scoped objects that only the target has, by UID
}

// An entry is the change of one object in the namespace.
type entry struct {
	*objectChange
	current  *mvccpb.KeyValue
	place    place
	ownClaim bool // it is a claim, and follows its StatefulSet
}

// fillNamespace is fill for Options.Namespace.
func (p *Plan) fillNamespace(ctx context.Context, out *bufio.Writer) error {
	p.keyspaces.prefixes[p.opts.Keys.Key] = serverPrefix // even if all its keys were deleted
	n := &namespacePlan{Plan: p, byName: map[kubernetes.Key]*entry{}, byUID: map[string]*entry{}, gone: map[string]string{}}
	if err := p.merge(ctx, n.collect); err != nil {
		return err
	}
	if err := n.checkNamespace(); err != nil {
		return err
	}

	n.sort()
	assignGroups(n.deleted)
	n.markOwners()
	for _, e := range n.deleted {
		e.Skipped = n.checkOwners(e)
		if err := p.planChange(ctx, out, e.Change, e.current); err != nil {
			return err
		}
	}

	for _, e := range n.existing {
		if err := p.planChange(ctx, out, e.Change, e.current); err != nil {
			return err
		}
	}
	return nil
}

func (n *namespacePlan) collect(c Change, current *mvccpb.KeyValue) error {
	name := kubernetes.ParseKey(strings.TrimPrefix(string(c.Key), n.opts.Keys.Key))
	inside := name.In(n.opts.Namespace)
	mayBeGone := name.Namespace == "" && !same(c.Before, c.After)
	isSystem := name == kubernetes.Namespace("kube-system")
	if !inside && !mayBeGone && !isSystem {
		return nil
	}

	e := &entry{objectChange: newObjectChange(&c, n.opts.Keys.Key, name), current: current}
	if isSystem {
		n.SameKubernetes = e.before.UID != "" && e.before.UID == e.after.UID
		n.OtherKubernetes = areDifferentObjects(e.before, e.after)
	}
	if !inside {
		if c.Before == nil || e.before.Terminating || areDifferentObjects(e.before, e.after) {
			n.gone[e.after.UID] = string(c.Key)
		}
		return nil
	}

	n.byName[name] = e
	if e.after.UID != "" {
		n.byUID[e.after.UID] = e
	}
	if c.Before == nil {
		n.deleted = append(n.deleted, e)
	} else {
		n.existing = append(n.existing, e)
	}
	return nil
}

// checkNamespace refuses a namespace whose controller would delete what the revert writes.
func (n *namespacePlan) checkNamespace() error {
	own := n.byName[kubernetes.Namespace(n.opts.Namespace)]
	if own == nil {
		return fmt.Errorf("%w: there is no key %q", ErrNoNamespace, n.opts.Keys.Key+"namespaces/"+n.opts.Namespace)
	}

	current := objectOf(own.current)
	n.MayBeTerminating = current.Unreadable
	switch {
	case current.Terminating:
		return ErrTerminating
	case own.after.Terminating && own.Before == nil:
		return ErrTargetTerminating
	}

	if owner := n.missingOwner(own); own.current == nil && owner != "" {
		return fmt.Errorf("the owner of the namespace no longer exists, so Kubernetes would delete the namespace again: first revert the key %q", owner)
	}
	return nil
}
