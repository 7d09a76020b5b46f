package revert

import (
	"cmp"
	"context"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/conclave-kv/conclave/internal/kubernetes"
)

// objectOf returns the Kubernetes object in a record, or the zero Object. kv may be nil.
func objectOf(kv *mvccpb.KeyValue) kubernetes.Object {
	return kubernetes.Read(string(kv.GetKey()), kv.GetValue())
}

func isObject(o kubernetes.Object) bool { return o.UID != "" || o.Unreadable }

func areDifferentObjects(a, b kubernetes.Object) bool {
	return a.UID != "" && b.UID != "" && a.UID != b.UID
}

// An objectChange is a Change with its values decoded.
type objectChange struct {
	*Change
	before, after kubernetes.Object
	name          kubernetes.Key
	keyspace      *keyspace // nil if no API server uses the key
}

func newObjectChange(c *Change) objectChange {
	return objectChange{Change: c, before: objectOf(c.Before), after: objectOf(c.After)}
}

// object returns the object that the change writes or deletes.
func (c *objectChange) object() kubernetes.Object {
	if c.After == nil {
		return c.before
	}
	return c.after
}

// returns reports whether the change brings back an object that was deleted.
func (c *objectChange) returns() bool {
	return c.After != nil && (c.Before == nil || areDifferentObjects(c.before, c.after))
}

// An objectRule returns why a change must be skipped, or "". It may add concerns instead.
type objectRule func(context.Context, *objectChange) (Reason, error)

// objectRules returns the rules that the options select. The guard of claims counts each change that it allows as
// written, so no later rule may skip a claim or its owner.
func (p *Plan) objectRules() []objectRule {
	switch {
	case p.opts.Kubernetes:
		return []objectRule{checkUID, p.checkVersion, p.checkEncryption, p.claims.check, p.checkVolume, p.warnOfControllers}
	case p.opts.GuardClaims:
		return []objectRule{p.claims.check}
	}
	return nil
}

// checkObject applies rules to a change, if that is of a Kubernetes object, until one of them skips it.
func (p *Plan) checkObject(ctx context.Context, c *Change, rules ...objectRule) (err error) {
	if len(rules) == 0 {
		return nil
	}
	change := newObjectChange(c)
	if !isObject(change.before) && !isObject(change.after) {
		return nil
	}

	change.keyspace, change.name, err = p.keyspaces.find(ctx, string(c.Key))
	for _, rule := range rules {
		if err == nil && c.Skipped == "" {
			c.Skipped, err = rule(ctx, &change)
		}
	}
	if err != nil {
		return fmt.Errorf("check the Kubernetes object %q: %w", c.Key, err)
	}
	return nil
}

// checkUID skips or warns of a change that overwrites a Kubernetes object with another one of the same name.
// The garbage collector would see no deletion, so the dependents of the overwritten object would stay.
//
// create_revision cannot tell: it also differs after an earlier revert, or a restore.
func checkUID(_ context.Context, c *objectChange) (Reason, error) {
	switch {
	case c.Before == nil || c.After == nil:
	case c.before.Unreadable || c.after.Unreadable:
		c.warn(UnknownUID)
	case !areDifferentObjects(c.before, c.after):
	case c.before.MayOwnPods():
		return Recreated, nil
	case c.before.Volume != "":
		return BoundClaim, nil
	default:
		c.warn(OtherUID)
	}
	return "", nil
}

// separate makes the next write start a transaction if it is a Kubernetes object, and not in the group of the last one.
//
// Two objects of one kind must not share a revision, which is their resourceVersion. The API server closes a watch
// that falls behind, and its client continues after the last resourceVersion that it has received. So a controller
// would never see the other objects of that revision.
func (p *Plan) separate(c Change) {
	starts := c.group != p.group
	if c.group == 0 {
		starts = isObject(objectOf(cmp.Or(c.After, c.Before)))
	}

	p.group = c.group
	if starts && p.Writes() > 0 {
		p.starts[p.Writes()] = true
	}
}

// isBack reports whether a deleted Kubernetes object exists again. Controllers update an object as soon as
// it is back, so a resumed revert cannot recognize its own writes by their values.
func isBack(c Change, current *mvccpb.KeyValue) bool {
	if c.Before != nil || current == nil {
		return false
	}
	uid := objectOf(current).UID
	return uid != "" && uid == objectOf(c.After).UID
}
