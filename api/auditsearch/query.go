package auditsearch

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/api/methods"
	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// ErrInvalid means that a request has an unknown kind, or a cursor that no search has returned.
var ErrInvalid = errors.New("invalid audit search")

const defaultLimit = 100

const uncertainPreview = "the record does not say whether this was only a preview"

// query has the filters of a conclavepb.AuditSearchRequest. Its JSON is part of the peer protocol.
type query struct {
	User, About, Method string
	Decision            audit.Decision
	Keys                span
	Kinds               []string
	Since, Until        int64
	Limit               int
}

func newQuery(r *conclavepb.AuditSearchRequest) (query, error) {
	q := query{
		User: r.GetUser(), About: r.GetAbout(), Method: r.GetMethod(), Decision: audit.Decision(r.GetDecision()),
		Keys:  span{Key: r.GetKey(), End: r.GetRangeEnd()},
		Since: r.GetSince(), Until: r.GetUntil(),
		Limit: int(min(cmp.Or(r.GetLimit(), defaultLimit), audit.MaxFound)),
	}
	for _, kind := range r.GetKinds() {
		if !slices.Contains(Kinds, kind) {
			return q, fmt.Errorf("%w: unknown kind %.40q; use %s", ErrInvalid, kind, strings.Join(Kinds, ", "))
		}
		if !slices.Contains(q.Kinds, kind) {
			q.Kinds = append(q.Kinds, kind)
		}
	}
	return q, nil
}

// covers reports whether the query includes a part of a period.
func (q *query) covers(from, to time.Time) bool {
	return to.Unix() >= q.Since && (q.Until == 0 || from.Unix() < q.Until)
}

func (q *query) wants(kind string) bool { return len(q.Kinds) == 0 || slices.Contains(q.Kinds, kind) }

// isForReads reports whether the query selects requests that only --audit-level all records. A query without a
// method, key or user merely lists what was logged.
func (q *query) isForReads() bool {
	switch {
	case len(q.Kinds) > 0, q.Decision == audit.RefusedRight:
		return false
	case q.Method == "":
		return len(q.Keys.Key) > 0 || q.User != ""
	}
	return methods.AnyReads(q.Method)
}

// finding says how a record matches.
type finding struct {
	Changes   []operation `json:",omitempty"`
	Uncertain string      `json:",omitempty"`

	truncated bool // the record lacks the part that would decide
}

// match reports whether a record matches, or may match.
func (q *query) match(r *record) (finding, bool) {
	if !q.matchesRequest(r) {
		return finding{}, false
	}

	selectsTarget := q.About != "" || (len(q.Keys.Key) > 0 && len(q.Kinds) > 0)
	if selectsTarget && q.wants(Access) && r.omitsSteps() {
		return finding{Uncertain: "the steps of this apply were not recorded", truncated: true}, true
	}
	if q.About == "" || r.isAbout(q.About) {
		return q.matchEffects(r)
	}

	omitted := r.omittedUsers()
	if omitted == "" {
		return finding{}, false
	}
	f, matches := q.matchEffects(r)
	f.Uncertain = strings.TrimSuffix("the record does not name "+omitted+"; "+f.Uncertain, "; ")
	return f, matches
}

// matchEffects applies the kinds and the keys, if the query has any.
func (q *query) matchEffects(r *record) (finding, bool) {
	if len(q.Kinds) == 0 && len(q.Keys.Key) == 0 {
		return finding{}, true
	}

	wantsPermissions := len(q.Keys.Key) > 0 && slices.Contains(q.Kinds, Access)
	if wantsPermissions && r.omitsPermissions() {
		return finding{Changes: r.effects(), Uncertain: "the role's permissions were not recorded"}, true
	}
	return q.matchOperations(r)
}

// matchesRequest applies the filters that do not depend on the target of the request.
func (q *query) matchesRequest(r *record) bool {
	at := r.responded()
	switch {
	case !q.covers(at, at), !strings.Contains(r.Method, q.Method):
		return false
	case q.User != "" && r.caller() != q.User:
		return false
	case q.Decision != "":
		return r.Decision == q.Decision
	}
	return len(q.Kinds) == 0 || r.mayHaveApplied()
}

// caller returns the user or, for a request that was denied without one, the name in its certificate. That is how
// a deleted user appears.
func (r *record) caller() string {
	if r.User == "" && r.Decision == audit.RefusedRight {
		return r.CertificateCN
	}
	return r.User
}

// isAbout reports whether the request concerned a user, role, login rule or member with this name.
func (r *record) isAbout(name string) bool {
	loggedIn := r.Rule != "" && r.User == name
	quoted := strconv.Quote(name)
	limited := r.Limit == "user "+quoted || strings.HasSuffix(r.Limit, " role "+quoted)
	return loggedIn || limited || slices.Contains([]string{r.Name, r.Role, r.CN, r.Holder, r.Rule}, name)
}

// matchOperations applies the kinds and the keys. Without kinds, each key that the request mentions counts.
func (q *query) matchOperations(r *record) (finding, bool) {
	ops := r.effects()
	if len(q.Kinds) == 0 {
		ops = append(slices.Clone(ops), operation{span: r.span})
		for _, op := range r.Ops {
			ops = append(ops, operation{span: op.span})
		}
	}

	var f finding
	allNested, allTruncated := true, true // of all matching operations
	for _, op := range ops {
		onKeys := len(q.Keys.Key) == 0 || q.Keys.overlaps(op.widened())
		if onKeys && q.wants(op.Kind) {
			f.Changes = append(f.Changes, op)
			allNested = allNested && strings.Contains(op.Branch, "/")
			allTruncated = allTruncated && op.truncated()
		}
	}

	wantsWrites := q.wants(Put) || q.wants(Delete)
	foundTheKey := len(f.Changes) > 0 && len(q.Keys.Key) > 0 && len(q.Keys.End) == 0
	switch {
	case wantsWrites && r.omitsWrites() && !foundTheKey:
		f.Uncertain = fmt.Sprintf("the record omits %d of the operations", r.MoreOps)
		f.truncated = true
	case len(f.Changes) == 0:
		return f, false
	case allTruncated && len(q.Keys.Key) >= recordedKeyBytes:
		f.Uncertain = "the record has only the beginning of the key"
		f.truncated = true
	case len(q.Kinds) == 0: // no effect is claimed
	case r.outcomeUnknown():
		f.Uncertain = "the request failed with " + r.Code + ", but may have been applied"
	case r.mayBePreview():
		f.Uncertain = uncertainPreview
	case allNested:
		f.Uncertain = "the record does not say which branch of the nested transaction ran"
	}

	f.Changes = slices.DeleteFunc(f.Changes, func(op operation) bool { return !slices.Contains(Kinds, op.Kind) })
	return f, true
}
