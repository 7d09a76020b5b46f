// Package kv holds the keys of a cluster with all their revisions. The newest state is an
// index in memory. A bbolt file with etcd's bucket layout stores it with its history. The
// package also delivers events to watches.
//
// The package must not know raft, the fsm, users or clients. It imports no clock, no
// randomness and no network: the same requests give the same state on every member.
// It owns no goroutine.
//
// # Writing and reading
//
// A Store has one writer at a time. The writer opens a Batch, performs requests on it and
// freezes it. Freezing returns an immutable View, which any number of goroutines read
// without a lock, and a set of Changes, which the committer writes to bbolt later. Until
// then readers find these records in the Changes, so a View never waits for the disk. A
// request that fails changes nothing.
//
//	b := store.NewBatch()
//	resp, err := b.Put(req, kv.Full)
//	view, changes := b.Freeze()
//	...
//	changes.Write(tx, nil)
//	changes.Done()
//
// # Watches
//
// After each Freeze, Publish gives the changes to the Hub. Route delivers the events to the
// watches, and the consumer of a Stream takes them with Next. Nobody waits for a slow
// consumer: its watches fall behind, and read history from then on.
//
//	Create, for revisions to come           Create, for earlier revisions
//	             |                                        |
//	             v    the consumer is slow, or the state  v
//	        +---------+     was replaced (Reset)     +----------+
//	        |  live   | ---------------------------> |  behind  |
//	        |         | <--------------------------- |          |
//	        +---------+     history is read up to    +----------+
//	             |          what Route handed out         |
//	             |                                        | the same, or history
//	             | Cancel, End or Close                   | was compacted first
//	             v                                        v
//	        +---------------------------------------------------+
//	        |                       ended                       |
//	        +---------------------------------------------------+
//
// A watch that has missed nothing outlasts an automatic compaction. resume.go explains why that is safe.
//
// # Damage
//
// A file is either checksummed or legacy; package digest knows which. In a checksummed file every
// record has checksums of its head and of its value, and every block of revisions has a digest of
// the records that exist. Nothing that is read from the file is used before it is verified. A read
// that fails returns a Damage, and reports it to Options.OnDamage.
//
//	kind           the result of a request needs it       only a response needs it
//	DamagedFile    ErrCorrupt: the batch must be dropped  the request is applied; ErrNoResponse
//	DamagedValue   the same                               the same
//	MissingValue   the same                               the same
//	LostValue      ErrLost: nothing is written            the same
//
// Only compares of values and puts with ignore_value need a value for their result. A stream ends
// when a watch needs a value that is damaged or missing. A watch that needs a lost one is canceled.
//
// # Files
//
//   - store.go, open.go: the Store, and how it loads its file; index_file.go: the saved index;
//     check.go: compares index and file; index_memory.go: what a second index takes.
//   - batch.go, txn.go, compare.go, delete.go: a Batch and its requests; changes.go: what they
//     changed; overlay.go: changes that are not in the file yet; delete_memory.go: what deletions take.
//   - view.go, range.go, scan.go: a View and its responses; deferred.go, budget.go: responses that are
//     completed later, and bounds on their memory.
//   - tree.go, tree_edit.go, separators.go: the index, a copy-on-write B+tree. Subtrees carry the
//     number of live keys, so that a range is counted in O(log n). They also carry the last revision
//     that created or deleted a key, so that a count at an older revision skips the other subtrees.
//   - entry.go: a key in the index. It holds the encoded mvccpb.KeyValue as on disk, in one
//     allocation without pointers, which is cheap for the garbage collector. Large values stay on
//     disk; slab.go: the entries of a leaf that lack their values share an allocation.
//   - rev.go, codec.go: revisions and records as bytes; packed.go: records with compressed values.
//   - envelope.go, blocks.go: checksums and digests; record_reader.go, record_writer.go: all access
//     to stored records; damage.go, repair.go, lost.go: what cannot be read, and its repair.
//   - prune.go: compaction. It takes effect at once. The next batches remove the unreachable
//     records from index and disk in bounded steps, and resume after a crash.
//   - reclaimable.go: how much a compaction would free.
//   - lease.go, renewals.go: leases with their keys.
//   - hash.go, compaction_hash.go: etcd's HashKV.
//   - hub.go, stream.go, stream_next.go, watch.go, watch_state.go: watches; intervals.go: finds
//     the watches of a key.
//   - replay.go, archive.go: history for watches, read once for many; replay_index.go: history
//     of a range, found in the index; replay_source.go: the choice between the two; resume.go: watches
//     below a compaction.
//   - hub_memory.go: the memory of updates; large_revision.go: a revision that is read in parts.
//
// The index always lists exactly the records that the key bucket holds once all changes
// are written.
package kv
