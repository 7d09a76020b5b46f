// Package proposal proposes requests to the Raft log. It collects concurrent requests into batches, and sends
// each batch to the leader, which proposes it as one entry. A request's response is the result of applying it
// on this member.
//
// A batch belongs to one term. Its entry names the term that it was proposed for, and every member skips the
// entry if it ends up in another. So once a later term has begun without the batch, it can safely be proposed
// again, and the client sees a slow response instead of an unknown outcome. Within a term, the leader
// deduplicates batches (forwarded.go).
//
// The log cannot check a client's certificate, and a paused member may have missed its revocation. So a batch
// carries the index that the member had applied when it checked, and the leader refuses the batch if its log may
// revoke a certificate after that index. The member then catches up, checks again, and resends the valid requests
// (stale.go). No clock takes part, because the clock of a paused machine can stop.
//
// The package must not know what a request means (except how much it costs to apply, see weight.go), which
// permissions it needs, or what a member stores.
//
// Its Host runs Proposer.Run on a goroutine. Run starts a bounded number of goroutines that send batches.
// It waits for them, and for those started with Proposer.Go.
package proposal
