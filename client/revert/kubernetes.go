package revert

import (
	"context"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/conclave-kv/conclave/internal/kubernetes"
)

// objectOf returns the Kubernetes object in a record, or the zero Object. kv may be nil.
func objectOf(kv *mvccpb.KeyValue) kubernetes.Object { return kubernetes.Read(kv.GetValue()) }

func exists(o kubernetes.Object) bool { return o.UID != "" || o.Unreadable }

func areDifferentObjects(a, b kubernetes.Object) bool {
	return a.UID != "" && b.UID != "" && a.UID != b.UID
}

// An objectChange is the Change of a Kubernetes object, with its values decoded.
type objectChange struct {
	*Change
	prefix        string // the API server's
	name          kubernetes.Key
	before, after kubernetes.Object
}

func newObjectChange(c *Change, prefix string, name kubernetes.Key) *objectChange {
	return &objectChange{Change: c, prefix: prefix, name: name, before: objectOf(c.Before), after: objectOf(c.After)}
}

// findObject returns nil unless one of the values of a change is a Kubernetes object.
func (p *Plan) findObject(ctx context.Context, c *Change) (*objectChange, error) {
	for _, kv := range []*mvccpb.KeyValue{c.Before, c.After} {
		prefix, name, err := p.keyspaces.find(ctx, string(c.Key), kv.GetValue())
		if err != nil {
			return nil, fmt.Errorf("check whether %q is a Kubernetes object: %w", c.Key, err)
		}
		if prefix != "" {
			return newObjectChange(c, prefix, name), nil
		}
	}
	return nil, nil
}

// An objectRule returns why a change must be skipped, or "". It may add concerns instead.
type objectRule func(context.Context, *objectChange) (Reason, error)

// checkObject applies the rules to a change, until one of them skips it.
func (p *Plan) checkObject(ctx context.Context, c *objectChange) error {
	rules := []objectRule{p.checkLive, p.checkVersion, p.checkEncryption, p.checkVolume, p.checkReplicas, p.checkAddresses, p.findConcerns}
	for _, rule := range rules {
		reason, err := rule(ctx, c)
		if isForbidden(err) {
			reason = Unchecked
		} else if err != nil {
			return fmt.Errorf("check the Kubernetes object %q: %w", c.Key, err)
		}

		if reason != "" {
			c.Skipped = reason
			return nil
		}
	}

	if c.name.Resource == kubernetes.Claims {
		p.newClaims[string(c.Key)] = c.after
	}
	return nil
}

// checkLive skips the change of an object that exists. An old value would lower its generation, and restore fields that
// controllers own. A ConfigMap or Secret has neither, so the user may name a single one.
func (p *Plan) checkLive(_ context.Context, c *objectChange) (Reason, error) {
	isData := c.name.Resource == "configmaps" || c.name.Resource == "secrets"
	isNamed := p.opts.Keys.End == ""
	if c.Before == nil || (isData && isNamed && c.keepsIdentity()) {
		return "", nil
	}
	return Live, nil
}

// keepsIdentity reports whether a change neither deletes an object, nor replaces it, nor gives it other owners.
func (c *objectChange) keepsIdentity() bool {
	switch {
	case !exists(c.before), !exists(c.after), c.before.Terminating, c.after.Terminating:
		return false
	case c.before.Unreadable, c.after.Unreadable:
		return c.Before.CreateRevision == c.After.CreateRevision
	}
	return c.before.UID == c.after.UID && slices.Equal(c.before.Owners, c.after.Owners)
}

// checkAddresses skips a Service whose cluster IP or node port another Service has taken.
func (p *Plan) checkAddresses(ctx context.Context, c *objectChange) (Reason, error) {
	if len(c.after.Addresses) == 0 {
		return "", nil
	}

	taken, known := p.keyspaces.addresses[c.prefix]
	if !known {
		taken = map[string]bool{}
		err := p.keyspaces.each(ctx, c.prefix+kubernetes.Services+"/", func(_ string, value []byte) bool {
			for _, address := range kubernetes.Read(value).Addresses {
				taken[address] = true
			}
			return true
		})
		if err != nil {
			return "", err
		}
		p.keyspaces.addresses[c.prefix] = taken
	}

	if slices.ContainsFunc(c.after.Addresses, func(address string) bool { return taken[address] }) {
		return AddressTaken, nil
	}
	return "", nil
}

// separate makes the write of an object start a transaction, unless it is in the group of the last write.
//
// Two objects of one kind must not share a revision, which is their resourceVersion. The API server closes a watch
// that falls behind, and its client continues after the last resourceVersion that it has received. So a controller
// would never see the other objects of that revision.
func (p *Plan) separate(c *objectChange) {
	joins := c.group != 0 && c.group == p.group
	p.group = c.group
	if !joins && p.Writes() > 0 {
		p.starts[p.Writes()] = true
	}
}

// isBack reports whether a deleted object exists again. Controllers update an object as soon as
// it is back, so a resumed revert cannot recognize its own writes by their values.
func (c *objectChange) isBack(current *mvccpb.KeyValue) bool {
	return c.after.UID != "" && c.after.UID == objectOf(current).UID
}
