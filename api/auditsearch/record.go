package auditsearch

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/api/methods"
	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/internal/base/joinwire"
)

// The kinds of change.
const (
	Put     = string(methods.Put)
	Delete  = string(methods.Delete)
	Lease   = string(methods.Lease)
	Access  = string(methods.Access)
	Cluster = string(methods.Cluster)
)

// Kinds lists all kinds of change.
var Kinds = []string{Put, Delete, Lease, Access, Cluster}

// automaticPrefix begins the names under which a member records its own actions.
const automaticPrefix = "/conclave.Member/"

// KindOf returns the kind of change that a method makes. It is empty for reads, logins and transactions.
func KindOf(method string) string {
	switch effect := string(methods.LookupShort(method).Effect); {
	case slices.Contains(Kinds, effect):
		return effect
	case method == joinwire.Protocol:
		return Access
	case strings.HasPrefix(method, automaticPrefix):
		return Cluster
	}
	return ""
}

// ShortMethod returns the name of a method without its protobuf package, such as KV/Put.
func ShortMethod(method string) string { return methods.ShortName(method) }

// record has the fields of a line that a search needs. docs/reference/audit.md describes them.
type record struct {
	Seq           uint64         `json:"seq"`
	Arrived       time.Time      `json:"time"`
	Latency       float64        `json:"latency_ms"`
	User          string         `json:"user"`
	CertificateCN string         `json:"certificate_cn"`
	Method        string         `json:"rpc"`
	Decision      audit.Decision `json:"decision"`
	Code          string         `json:"code"`

	span
	Ops        []operation `json:"ops"`
	MoreOps    int         `json:"more_ops"`
	MoreWrites *int        `json:"more_writes"` // nil up to version 0.5.0
	Succeeded  *bool       `json:"succeeded"`
	Deleted    *int64      `json:"deleted"`
	Lease      int64       `json:"lease"`

	Name   string `json:"name"`
	Role   string `json:"role"`
	CN     string `json:"cn"`
	Serial string `json:"serial"`
	Holder string `json:"holder"`
	Rule   string `json:"rule"`
	Limit  string `json:"limit"`
	Action string `json:"action"`

	StepsRecorded  bool  `json:"steps_recorded"`
	DryRun         *bool `json:"dry_run"` // nil up to version 0.6.0
	AlreadyEvicted bool  `json:"already_evicted"`
	Revoked        int   `json:"revoked"`

	Event   string `json:"event"`
	Level   string `json:"level"`
	Late    bool   `json:"late"`
	Records uint64 `json:"records"`
}

// operation is a part of a transaction, or the only effect of another request.
type operation struct {
	Kind   string `json:"op"`
	Branch string `json:"in"`
	span
}

// responded returns the time of the response.
func (r *record) responded() time.Time {
	return r.Arrived.Add(time.Duration(math.Round(r.Latency*1000)) * time.Microsecond)
}

// automatic reports whether the member acted without a request. It records that at every level, and may do so
// long afterwards.
func (r *record) automatic() bool { return strings.HasPrefix(r.Method, automaticPrefix) }

// outcomeUnknown reports whether the request failed in a way that does not rule out its effect.
func (r *record) outcomeUnknown() bool {
	switch r.Code {
	case "Unavailable", "DeadlineExceeded", "Canceled", "Unknown", "Internal":
		return r.Decision == audit.Failed
	}
	return false
}

// effects returns what the request did, or would have done if it had been executed.
func (r *record) effects() []operation {
	switch ShortMethod(r.Method) {
	case "KV/Txn":
		return r.executedOps()
	case "Lock/Lock", "Election/Campaign":
		return []operation{{Kind: Put, span: r.waiterKey()}}
	}

	kind := KindOf(r.Method)
	switch {
	case r.Action == "GET", r.Action == "VALIDATE":
		return nil
	case r.Decision == audit.RefusedRight: // an attempt, even if the command got no further than its preview
	case r.changedNothing(), r.StepsRecorded: // each step has its own record
		return nil
	case r.AlreadyEvicted: // it only revoked certificates
		kind = Access
	}
	return []operation{{Kind: kind, span: r.span}}
}

// changedNothing reports whether the record shows that a write had no effect.
func (r *record) changedNothing() bool {
	previewed := r.DryRun != nil && *r.DryRun
	deletedNothing := r.Deleted != nil && *r.Deleted == 0
	repeatedEviction := r.AlreadyEvicted && r.Revoked == 0
	return previewed || deletedNothing || repeatedEviction
}

// mayBePreview reports whether the record is from a version that recorded a preview like the change itself.
func (r *record) mayBePreview() bool {
	return r.Decision == audit.Allowed && r.DryRun == nil && methods.LookupShort(r.Method).Previews
}

// executedOps returns the operations of a transaction, without the branch that is known not to have run.
func (r *record) executedOps() []operation {
	if r.Succeeded == nil {
		return r.Ops
	}

	branch := "else"
	if *r.Succeeded {
		branch = "then"
	}
	var ops []operation
	for _, op := range r.Ops {
		if strings.HasPrefix(op.Branch, branch) {
			ops = append(ops, op)
		}
	}
	return ops
}

// omitsWrites reports whether the record may lack puts or deletes that have run.
func (r *record) omitsWrites() bool {
	if r.MoreWrites != nil && *r.MoreWrites == 0 {
		return false
	}

	succeeded := r.Succeeded != nil && *r.Succeeded
	cutInElse := len(r.Ops) == audit.MaxOps && strings.HasPrefix(r.Ops[audit.MaxOps-1].Branch, "else")
	onlySkippedOps := succeeded && cutInElse
	return r.MoreOps > 0 && !onlySkippedOps
}

// omitsSteps reports whether this is an apply whose steps have no records, as up to version 0.5.0.
func (r *record) omitsSteps() bool {
	return ShortMethod(r.Method) == "Access/Apply" && !r.StepsRecorded
}

// mayHaveApplied reports whether the request took effect, or may have.
func (r *record) mayHaveApplied() bool { return r.Decision == audit.Allowed || r.outcomeUnknown() }

// omittedUsers describes the users whose access the request removed, if the record does not name them.
func (r *record) omittedUsers() string {
	if r.Holder != "" || !r.mayHaveApplied() {
		return ""
	}

	switch method := ShortMethod(r.Method); {
	case method == "Auth/RoleDelete":
		return "the role's users"
	case method == "PKI/RemoveLoginRule":
		return "the rule's user"
	case method == "PKI/RevokeJoinToken":
		return "the token's holder"
	case method == "PKI/Revoke" && r.Serial != "":
		return "the certificate's holder"
	}
	return ""
}

// omitsPermissions reports whether the request removed permissions whose keys the record does not name.
func (r *record) omitsPermissions() bool {
	return ShortMethod(r.Method) == "Auth/RoleDelete" && r.mayHaveApplied()
}

// waiterKey returns the key that a lock or campaign creates below its name.
func (r *record) waiterKey() span {
	switch {
	case r.truncated():
		return r.span
	case r.Lease == 0: // the member chose the lease
		prefix := fmt.Appendf(nil, "%s/", r.Key)
		return span{Key: prefix, End: prefixEnd(prefix)}
	}
	return span{Key: fmt.Appendf(nil, "%s/%x", r.Key, r.Lease)}
}

// recordedKeyBytes is the length to which the log truncates keys.
const recordedKeyBytes = 256

// span is a key or a range, as in etcd's requests.
type span struct {
	Key []byte `json:"key"`
	End []byte `json:"range_end"`
}

// truncated reports whether a recorded span may have lost the end of a key.
func (s span) truncated() bool {
	return len(s.Key) == recordedKeyBytes || len(s.End) == recordedKeyBytes
}

// widened returns all keys that a recorded span may stand for.
func (s span) widened() span {
	switch {
	case len(s.End) == recordedKeyBytes:
		s.End = prefixEnd(s.End)
	case len(s.End) == 0 && len(s.Key) == recordedKeyBytes:
		s.End = prefixEnd(s.Key)
	}
	return s
}

func (s span) overlaps(other span) bool {
	return len(other.Key) > 0 && s.endsAfter(other.Key) && other.endsAfter(s.Key)
}

// endsAfter reports whether the span reaches key or a later one.
func (s span) endsAfter(key []byte) bool {
	switch string(s.End) {
	case "":
		return bytes.Compare(key, s.Key) <= 0
	case "\x00":
		return true
	}
	return bytes.Compare(key, s.End) < 0
}

func prefixEnd(prefix []byte) []byte {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] < 0xff {
			return append(bytes.Clone(prefix[:i]), prefix[i]+1)
		}
	}
	return []byte{0}
}
