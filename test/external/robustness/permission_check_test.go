//go:build linux

package robustness

import (
	"fmt"
	"testing"
	"time"
)

// An access is what a permission allows, or what a request needs.
type access struct{ Read, Write bool }

// accessKinds describes the requests of the user whose permissions change.
var accessKinds = map[string]struct {
	needs access
	local bool // a member answers it from its own state, which may be stale
}{
	"get":              {needs: access{Read: true}},
	"read-only txn":    {needs: access{Read: true}},
	"serializable get": {needs: access{Read: true}, local: true},
	"watch":            {needs: access{Read: true}, local: true},
	"put":              {needs: access{Write: true}},
	"delete":           {needs: access{Write: true}},
	"txn":              {needs: access{Read: true, Write: true}},
}

// A permissionGrant is the only permission that the user ever has for one key.
type permissionGrant struct {
	access
	From time.Duration // when the grant was first requested
	// Revoked is the time of the response to the revocation, and Revision is at least the revision at
	// which it took effect. Both are 0 if the permission may still exist.
	Revoked  time.Duration
	Revision int64
}

// An accessRequest is a request that was allowed or denied.
type accessRequest struct {
	span
	Kind     string
	Key      int // the index of its grant
	Allowed  bool
	Revision int64 // of the response, or of a watch's last event
}

type permissionHistory struct {
	Grants   []permissionGrant
	Requests []accessRequest
}

// check verifies that each allowed request had its permission at some moment between call and response,
// and that it neither read nor wrote a revision after the revocation. A local request may come after the
// revocation, but the rule for revisions applies to it too.
func (h *permissionHistory) check(healed time.Duration) error {
	allowed := map[string]bool{}
	denied := map[string]bool{}
	for _, r := range h.Requests {
		if !r.Allowed {
			denied[r.Kind] = true
			continue
		}
		if reason := h.denialReason(r); reason != "" {
			return fmt.Errorf("a %s of key %d was allowed between %v and %v, %s", r.Kind, r.Key, r.Call, r.Return, reason)
		}
		if r.Call > healed && r.Revision > 0 && h.Grants[r.Key].Revoked > 0 {
			allowed[r.Kind] = true
		}
	}

	for kind := range accessKinds {
		if !allowed[kind] || !denied[kind] {
			return fmt.Errorf("%w: no %s was denied, or none was allowed after the fault", errIncomplete, kind)
		}
	}
	return nil
}

// denialReason returns why a request should have been denied, or "".
func (h *permissionHistory) denialReason(r accessRequest) string {
	if r.Key >= len(h.Grants) || r.Return < h.Grants[r.Key].From {
		return "before the grant"
	}
	switch g, kind := h.Grants[r.Key], accessKinds[r.Kind]; {
	case kind.needs.Read && !g.Read, kind.needs.Write && !g.Write:
		return fmt.Sprintf("with only the permission %+v", g.access)
	case g.Revoked == 0:
	case r.Call > g.Revoked && !kind.local:
		return fmt.Sprintf("after the revocation at %v", g.Revoked)
	case r.Revision > g.Revision:
		return fmt.Sprintf("with revision %d, although the permission ended by revision %d", r.Revision, g.Revision)
	}
	return ""
}

func TestPermissionChecker_falsifiedHistory(t *testing.T) {
	before := span{millis(1), millis(9)}
	during := span{millis(15), millis(25)}
	after := span{millis(21), millis(25)}

	valid := func() *permissionHistory {
		h := &permissionHistory{
			Grants: []permissionGrant{
				{access{Read: true, Write: true}, millis(10), millis(20), 50},
				{access{Read: true}, millis(10), millis(20), 50},
				{access{Write: true}, millis(10), millis(20), 50},
			},
			Requests: []accessRequest{{after, "serializable get", 0, true, 50}},
		}
		for kind := range accessKinds {
			h.Requests = append(h.Requests, accessRequest{during, kind, 0, true, 50}, accessRequest{after, kind, 0, false, 0})
		}
		return h
	}

	allow := func(at span, kind string, key int, revision int64) func(*permissionHistory) {
		return func(h *permissionHistory) {
			h.Requests = append(h.Requests, accessRequest{at, kind, key, true, revision})
		}
	}

	expectMutationsRejected(t, valid, func(h *permissionHistory) error { return h.check(0) }, []mutation[permissionHistory]{
		{"early read", "before the grant", allow(before, "get", 0, 40)},
		{"no grant", "before the grant", allow(during, "watch", 3, 40)},
		{"write with read permission", "with only", allow(during, "txn", 1, 40)},
		{"read with write permission", "with only", allow(during, "txn", 2, 40)},
		{"stale read", "after the revocation", allow(after, "get", 0, 40)},
		{"write applied after the revocation", "with revision 51", allow(during, "put", 0, 51)},
		{"event after the revocation", "with revision 51", allow(during, "watch", 0, 51)},
		{"serializable read of later data", "with revision 51", allow(after, "serializable get", 0, 51)},
		{"no requests", "incomplete", func(h *permissionHistory) { h.Requests = nil }},
		{"no revocation", "incomplete", func(h *permissionHistory) { h.Grants[0].Revoked = 0 }},
	})
}
