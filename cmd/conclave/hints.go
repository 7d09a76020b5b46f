package main

import (
	"strings"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// hints explain errors of a cluster whose text is hard to understand. The text cannot change,
// because programs compare it.
var hints = []struct{ phrase, hint string }{
	{"was asked to throw out itself", "a member cannot evict itself; set --endpoints to another member"},
	{"was thrown out", "the member was evicted"},
	{"and nothing to retire", "there are no old CAs; rotate first with conclave cert ca rotate"},
	{"or one above it, ends at", "the CA or its issuer expires too soon; sign ca.csr with a longer validity and import it again"},
	{"takes only one that a root has certified", "--ca-dir must be an intermediate CA; create one with conclave cert ca init --csr"},
	{"signs for clients and servers already", "this CA is already active; renew the client certificates, then run conclave cert ca retire"},
	{"etcdserver: not capable", session.ErrFeatureLevel.Error()},
	{"seconds: use 1 to 315360000", "a certificate lasts at most ten years; use --lifetime 10y or less"},
	{"cannot bound their number yet", "certificate quotas require a higher feature level; see conclave upgrade status"},
	{"issued that have not ended", "the quota of valid certificates is used up; revoke unused ones with conclave cert revoke"},
	{"follows is not whole yet", "the initial copy is incomplete; conclave follow shows its progress"},
	{"follows another one than that", "this cluster already follows a different source"},
	{"is not in force here yet", "the source applied the change, but it has not been replicated to this cluster yet"},
	{"than defragmenting can follow", "defragmentation cannot keep up with the write rate; retry when there are fewer writes"},
	{"no member has an intact copy", "read it from a backup with conclave snapshot get FILE KEY, then put or delete the key; conclave doctor lists lost keys (docs/damage.md)"},
	{"rpc not supported for learner", "this member is a learner; set --endpoints to a voter"},
	{"too many learner members", "promote or remove a learner, or raise --max-learners on all voters"},
	{"is damaged on this member", "retry, or use another endpoint; if the error persists, run conclave doctor"},
}

// hintFor returns the hint for an error, or "".
func hintFor(err error) string {
	for _, h := range hints {
		if strings.Contains(err.Error(), h.phrase) {
			return h.hint
		}
	}
	return ""
}
