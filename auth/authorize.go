package auth

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Leases are the leases of the state on which Authorize decides. A user may revoke a lease if they may
// write all keys attached to it. Both methods stop when fn returns false.
type Leases interface {
	// EachLeaseKey calls fn for each key attached to a lease.
	EachLeaseKey(id int64, fn func(key []byte) bool)
	// EachAttachedKey calls fn for each key attached to any lease.
	EachAttachedKey(fn func(key []byte) bool)
}

// Authorize decides whether a request, or a message of a stream, is allowed on the state that v and
// leases belong to. method is the full gRPC method. id is the caller, nil if the caller is not
// authenticated. While authentication is disabled, everything is allowed. While it is enabled, a method
// without a rule is denied. Authorize does not retain its arguments.
//
// Errors: ErrUserEmpty, ErrOldRevision, ErrPermissionDenied, and ErrUserNotFound if the user does not
// exist and only root may call the method.
func Authorize(v *View, id *Identity, method string, req any, leases Leases) error {
	if !v.enabled {
		return nil
	}

	r, ok := rules[method]
	switch {
	case !ok:
		return ErrPermissionDenied
	case r.who == anybody:
		return nil
	case id == nil:
		return ErrUserEmpty
	}

	u := v.User(id.User)
	switch {
	case u == nil && r.who == administrator:
		return ErrUserNotFound
	case u == nil, id.lapsed(u):
		return ErrPermissionDenied
	case id.Revision < u.identity.Revision, id.stampedBefore(u):
		return ErrOldRevision
	case u.root:
		return nil
	case r.who == administrator && !r.delegatedTo(u):
		return ErrPermissionDenied
	case r.may == nil:
		return nil
	}

	if !r.may(access{view: v, user: u, leases: leases}, req) {
		return ErrPermissionDenied
	}
	return nil
}

// delegatedTo reports whether a privilege may let a user without the role root call an administrator's method.
func (r *rule) delegatedTo(u *User) bool {
	return r.anyPrivilege || (r.privilege != "" && slices.Contains(u.privileges, r.privilege))
}

// Reauthorize decides whether a stream that Authorize allowed earlier may continue. It uses the user's
// current permissions, even if they changed since. Errors: those of Authorize except ErrOldRevision, and
// ErrInvalidToken if the user's password changed, or the user was deleted and added again.
func Reauthorize(v *View, id *Identity, method string, req any, leases Leases) error {
	if !v.enabled || id == nil {
		return Authorize(v, id, method, req, leases)
	}
	u := v.User(id.User)
	switch {
	case u == nil, id.lapsed(u):
		return ErrPermissionDenied
	case id.Revision < u.credential:
		return ErrInvalidToken
	}
	return Authorize(v, &u.holder, method, req, leases)
}

// access is the input of a rule.
type access struct {
	view   *View
	user   *User
	leases Leases
	// writable are the leases of a transaction that the user may write. Each is checked once,
	// since a lease may have many keys, and a transaction many puts.
	writable map[int64]struct{}
}

func (a access) reads(key, end []byte) bool  { return a.user.grant.read.contain(key, end) }
func (a access) writes(key, end []byte) bool { return a.user.grant.write.contain(key, end) }

// writesLease reports whether the user may write all keys attached to a lease. Attaching a key to a
// lease requires that, since the user could then delete the other keys by revoking the lease.
func (a access) writesLease(id int64) bool {
	if id == 0 {
		return true
	}
	if _, known := a.writable[id]; known {
		return true
	}

	ok := true
	a.leases.EachLeaseKey(id, func(key []byte) bool {
		ok = ok && a.writes(key, nil)
		return ok
	})

	if ok && a.writable != nil {
		a.writable[id] = struct{}{}
	}
	return ok
}

func (a access) rangeOf(r *pb.RangeRequest) bool { return a.reads(r.GetKey(), r.GetRangeEnd()) }

func (a access) put(r *pb.PutRequest) bool {
	mayReadPrevious := !r.GetPrevKv() || a.reads(r.GetKey(), nil)
	return mayReadPrevious && a.writes(r.GetKey(), nil) && a.writesLease(r.GetLease())
}

func (a access) deleteRange(r *pb.DeleteRangeRequest) bool {
	return a.writes(r.GetKey(), r.GetRangeEnd()) && (!r.GetPrevKv() || a.reads(r.GetKey(), r.GetRangeEnd()))
}

func (a access) txn(r *pb.TxnRequest) bool {
	if attaches(r) {
		a.writable = make(map[int64]struct{})
	}
	return a.branches(r)
}

// attaches reports whether a transaction may attach a key to a lease.
func attaches(r *pb.TxnRequest) bool {
	// EachLease returns false only if it finds a lease to call the function with.
	return !EachLease(r, func(int64) bool { return false })
}

// EachLease calls fn with the lease of each put in both branches of a transaction, if it has one. It stops
// and returns false when fn does.
func EachLease(r *pb.TxnRequest, fn func(id int64) bool) bool {
	for _, ops := range [2][]*pb.RequestOp{r.GetSuccess(), r.GetFailure()} {
		for _, op := range ops {
			if id := op.GetRequestPut().GetLease(); id != 0 && !fn(id) {
				return false
			}
			if nested := op.GetRequestTxn(); nested != nil && !EachLease(nested, fn) {
				return false
			}
		}
	}
	return true
}

// branches checks both branches of a transaction, whichever will be taken.
func (a access) branches(r *pb.TxnRequest) bool {
	for _, c := range r.GetCompare() {
		if !a.reads(c.GetKey(), c.GetRangeEnd()) {
			return false
		}
	}
	for _, ops := range [2][]*pb.RequestOp{r.GetSuccess(), r.GetFailure()} {
		for _, op := range ops {
			if !a.op(op) {
				return false
			}
		}
	}
	return true
}

func (a access) op(op *pb.RequestOp) bool {
	switch op := op.GetRequest().(type) {
	case *pb.RequestOp_RequestRange:
		return a.rangeOf(op.RequestRange)
	case *pb.RequestOp_RequestPut:
		return a.put(op.RequestPut)
	case *pb.RequestOp_RequestDeleteRange:
		return a.deleteRange(op.RequestDeleteRange)
	case *pb.RequestOp_RequestTxn:
		return a.branches(op.RequestTxn)
	}
	return false
}

func (a access) timeToLive(r *pb.LeaseTimeToLiveRequest) bool {
	ok := true
	if r.GetKeys() {
		a.leases.EachLeaseKey(r.GetID(), func(key []byte) bool {
			ok = ok && a.reads(key, nil)
			return ok
		})
	}
	return ok
}

func (a access) listLeases(*pb.LeaseLeasesRequest) bool {
	ok := true
	a.leases.EachAttachedKey(func(key []byte) bool {
		ok = ok && a.reads(key, nil)
		return ok
	})
	return ok
}

// prefixed is implemented by the requests of the services Lock and Election that write or read
// keys below a name.
type prefixed interface{ GetName() []byte }

// below returns the range of the keys that begin with name/.
func below(name []byte) (key, end []byte) {
	key = append(append(make([]byte, 0, len(name)+1), name...), '/')
	end = append(append(make([]byte, 0, len(name)+1), name...), '/'+1)
	return key, end
}

// observes reports whether the user may see who owns a name, which requires read permission on all keys
// below it.
func (a access) observes(r prefixed) bool { return a.reads(below(r.GetName())) }

// queues reports whether the user may wait for a lock or an election. A waiter reads the keys
// below the name, and writes one of its own, which it deletes when it gives up.
func (a access) queues(r interface {
	prefixed
	GetLease() int64
}) bool {
	key, end := below(r.GetName())
	return a.reads(key, end) && a.writes(key, end) && a.writesLease(r.GetLease())
}
