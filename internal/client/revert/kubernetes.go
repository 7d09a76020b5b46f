package revert

import (
	"cmp"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/conclave-kv/conclave/internal/pb/kubernetes"
)

// objectOf returns the Kubernetes object in a record, or the zero Object. kv may be nil.
func objectOf(kv *mvccpb.KeyValue) kubernetes.Object {
	return kubernetes.Read(string(kv.GetKey()), kv.GetValue())
}

// checkUID skips or warns of a change that overwrites a Kubernetes object with another one of the same name.
// The garbage collector would see no deletion, so the dependents of the overwritten object would stay.
//
// create_revision cannot tell: it also differs after an earlier revert, or a restore.
func checkUID(c *Change) {
	if c.Before == nil || c.After == nil {
		return
	}

	before := objectOf(c.Before)
	after := objectOf(c.After)
	switch {
	case before.Unreadable || after.Unreadable:
		c.concerns = append(c.concerns, UnknownUID)
	case !areDifferentObjects(before, after):
	case before.MayOwnPods():
		c.Skipped = Recreated
	case before.Volume != "":
		c.Skipped = BoundClaim
	default:
		c.concerns = append(c.concerns, OtherUID)
	}
}

// separate makes the next write start a transaction if it is a Kubernetes object, and not in the group of the last one.
//
// Two objects of one kind must not share a revision, which is their resourceVersion. The API server closes a watch
// that falls behind, and its client continues after the last resourceVersion that it has received. So a controller
// would never see the other objects of that revision.
func (p *Plan) separate(c Change) {
	starts := c.group != p.group
	if c.group == 0 {
		o := objectOf(cmp.Or(c.After, c.Before))
		starts = o.UID != "" || o.Unreadable
	}

	p.group = c.group
	if starts && p.Writes() > 0 {
		p.starts[p.Writes()] = true
	}
}

func areDifferentObjects(a, b kubernetes.Object) bool {
	return a.UID != "" && b.UID != "" && a.UID != b.UID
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
