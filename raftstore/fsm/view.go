package fsm

import (
	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/bootstrap/discovery/registry"
	"github.com/conclave-kv/conclave/internal/storage/timeline"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// View is the immutable state after one log entry. All its parts belong to the same index.
// Readers get it without a lock, and may keep it as long as they like.
type View struct {
	KV     *kv.View
	Auth   *auth.View
	Ledger *ledger.View
	// Discovery has the discovery tokens, with which new clusters form.
	Discovery *registry.View
	Members   *Members
	Alarms    *Alarms
	// Downgrade is the downgrade in progress, zero if there is none.
	Downgrade Downgrade
	// Anchors have the hashes that records of the members' audit logs must have.
	Anchors *Anchors
	// Following is the cluster that this one copies or has copied, nil if there is none.
	Following *Following
	// ClusterVersion is empty until the leader has proposed it.
	ClusterVersion string
	// Level is the active feature level. Members do not propose kinds above it.
	Level uint32
	// Incarnation identifies this cluster: unlike the cluster ID, it is random, and changes with a
	// restore or a recovery. It is empty until the feature level is first raised.
	Incarnation string
	Branch      Branch
	// Applied and Term are those of the newest entry contained.
	Applied, Term uint64

	times *timeline.Index
}

// Result is the result of one request of a batch.
type Result struct {
	// Response is the etcd response of the request, nil for conclave's own
	// kinds. Of its header only the revision is set.
	Response any
	// Owed is the deferred part that Response still lacks, nil if it is complete. The receiver completes
	// the response with Deferred.Resolve, and must call Deferred.Drop in any case.
	Owed *kv.Deferred
	// Err says why the request was refused.
	Err error
}

// A Sink receives the results of applied entries. The goroutine that applies calls its methods,
// so they must not block. Machine.View already returns the state with these results.
type Sink interface {
	// Wants reports whether requests of this member wait for the results of a batch.
	// Otherwise the Machine builds no responses.
	Wants(batch uint64) bool
	// LeasesChanged passes changes of leases on, before Deliver passes on the results of the
	// same requests. Nobody changes the slice later.
	LeasesChanged([]kv.LeaseChange)
	// Deliver passes on the results of a batch, in the order of its requests. The slice is
	// valid until Deliver returns. It is nil if the entry was skipped, because it got into the
	// log in another term than term. That attempt will never be applied.
	Deliver(batch, term uint64, results []Result)
	// Opened says that a leader's term has begun. Entries for earlier terms that are not
	// applied by now never will be.
	Opened(term uint64)
	// Published ends a batch of entries.
	Published(*View)
	// Installed says that another member's state has replaced this one. It may or may not
	// contain batches that were proposed before. Applying continues when Installed returns.
	Installed(*View)
}
