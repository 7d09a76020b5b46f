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
	case r.level == public:
		return nil
	case id == nil:
		return ErrUserEmpty
	}

	u := v.User(id.User)
	switch {
	case u == nil && r.level == rootOnly:
		return ErrUserNotFound
	case u == nil, id.staleCertificate(u):
		return ErrPermissionDenied
	case id.Revision < u.identity.Revision, id.stampedBefore(u):
		return ErrOldRevision
	case !r.allows(access{view: v, user: u, leases: leases}, req):
		return ErrPermissionDenied
	}
	return nil
}

// allows reports whether the rule allows a request of an authenticated user.
func (r *rule) allows(a access, req any) bool {
	switch {
	case a.user.root, slices.ContainsFunc(r.privileges, a.user.has):
		return true
	case r.check != nil:
		return r.check(a, req)
	}
	return r.level != rootOnly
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
	case u == nil, id.staleCertificate(u):
		return ErrPermissionDenied
	case id.Revision < u.credentialRev:
		return ErrInvalidToken
	}
	return Authorize(v, &u.certIdentity, method, req, leases)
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

func (a access) canRead(key, end []byte) bool  { return a.user.grant.read.contains(key, end) }
func (a access) canWrite(key, end []byte) bool { return a.user.grant.write.contains(key, end) }

// canWriteLease reports whether the user may write all keys attached to a lease. Attaching a key to a
// lease requires that, since the user could then delete the other keys by revoking the lease.
func (a access) canWriteLease(id int64) bool {
	if id == 0 {
		return true
	}
	if _, known := a.writable[id]; known {
		return true
	}

	ok := true
	a.leases.EachLeaseKey(id, func(key []byte) bool {
		ok = ok && a.canWrite(key, nil)
		return ok
	})

	if ok && a.writable != nil {
		a.writable[id] = struct{}{}
	}
	return ok
}

func (a access) canRange(r *pb.RangeRequest) bool { return a.canRead(r.GetKey(), r.GetRangeEnd()) }

func (a access) canPut(r *pb.PutRequest) bool {
	mayReadPrevious := !r.GetPrevKv() || a.canRead(r.GetKey(), nil)
	return mayReadPrevious && a.canWrite(r.GetKey(), nil) && a.canWriteLease(r.GetLease())
}

func (a access) canDeleteRange(r *pb.DeleteRangeRequest) bool {
	return a.canWrite(r.GetKey(), r.GetRangeEnd()) && (!r.GetPrevKv() || a.canRead(r.GetKey(), r.GetRangeEnd()))
}

func (a access) canTxn(r *pb.TxnRequest) bool {
	if attachesLease(r) {
		a.writable = make(map[int64]struct{})
	}
	return a.canRunBranches(r)
}

// attachesLease reports whether a transaction may attach a key to a lease.
func attachesLease(r *pb.TxnRequest) bool {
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

// canRunBranches checks both branches of a transaction, whichever will be taken.
func (a access) canRunBranches(r *pb.TxnRequest) bool {
	for _, c := range r.GetCompare() {
		if !a.canRead(c.GetKey(), c.GetRangeEnd()) {
			return false
		}
	}
	for _, ops := range [2][]*pb.RequestOp{r.GetSuccess(), r.GetFailure()} {
		for _, op := range ops {
			if !a.canRunOp(op) {
				return false
			}
		}
	}
	return true
}

func (a access) canRunOp(op *pb.RequestOp) bool {
	switch op := op.GetRequest().(type) {
	case *pb.RequestOp_RequestRange:
		return a.canRange(op.RequestRange)
	case *pb.RequestOp_RequestPut:
		return a.canPut(op.RequestPut)
	case *pb.RequestOp_RequestDeleteRange:
		return a.canDeleteRange(op.RequestDeleteRange)
	case *pb.RequestOp_RequestTxn:
		return a.canRunBranches(op.RequestTxn)
	}
	return false
}

func (a access) canTimeToLive(r *pb.LeaseTimeToLiveRequest) bool {
	ok := true
	if r.GetKeys() {
		a.leases.EachLeaseKey(r.GetID(), func(key []byte) bool {
			ok = ok && a.canRead(key, nil)
			return ok
		})
	}
	return ok
}

func (a access) canListLeases(*pb.LeaseLeasesRequest) bool {
	ok := true
	a.leases.EachAttachedKey(func(key []byte) bool {
		ok = ok && a.canRead(key, nil)
		return ok
	})
	return ok
}

// canUseAlarms reports whether the user may list or change alarms. Raising one stops all writes, and
// disarming CORRUPT lets a member serve damaged data, so both are left to root.
func (a access) canUseAlarms(r *pb.AlarmRequest) bool {
	disarmsNoSpace := r.GetAction() == pb.AlarmRequest_DEACTIVATE && r.GetAlarm() == pb.AlarmType_NOSPACE
	return r.GetAction() == pb.AlarmRequest_GET || (disarmsNoSpace && a.user.has(Operate))
}

// namedRequest is implemented by the requests of the services Lock and Election that write or read
// keys below a name.
type namedRequest interface{ GetName() []byte }

// prefixRange returns the range of the keys that begin with name/.
func prefixRange(name []byte) (key, end []byte) {
	key = append(append(make([]byte, 0, len(name)+1), name...), '/')
	end = append(append(make([]byte, 0, len(name)+1), name...), '/'+1)
	return key, end
}

// canObserve reports whether the user may see who owns a name, which requires read permission on all keys
// below it.
func (a access) canObserve(r namedRequest) bool { return a.canRead(prefixRange(r.GetName())) }

// canAcquire reports whether the user may wait for a lock or an election. A waiter reads the keys
// below the name, and writes one of its own, which it deletes when it gives up.
func (a access) canAcquire(r interface {
	namedRequest
	GetLease() int64
}) bool {
	key, end := prefixRange(r.GetName())
	return a.canRead(key, end) && a.canWrite(key, end) && a.canWriteLease(r.GetLease())
}
