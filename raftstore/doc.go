// Package raftstore runs one hashicorp/raft node. It replicates proposals to a majority, applies
// them to a Machine in the same order on every member, and confirms reads. It must never know
// keys, users, certificates or the etcd API. The Machine knows what an entry means, and raftstore
// sees the state file only through the Machine's methods. A Node owns the goroutines listed at
// the end, and Close waits for all of them.
//
// # Files
//
//	node.go          Node: open, propose, close   machine.go        Machine: what a Node asks of the state
//	instance.go      one run of raft              replay.go         bringing the Machine up to date at a start
//	bootstrap.go     the first entry of a log     firststart.go     a majority records a first start
//	claims.go        which IDs have started       firstleader.go    the first election of a new cluster
//	leadership.go    who leads, in which term     leader_loss.go    replacing a lost leader at once
//	transfer.go      handing leadership over      resign.go         a leader that cannot replicate
//	watchdog*.go     telling hung disks from slow   timeouts.go     waiting longer on slow disks and links
//	reads.go         linearizable reads           confirm.go        a majority confirms a leader's term
//	membership.go    changes of the membership    pending.go        added voters that have no vote yet
//	configuration.go the membership as raft has it   space.go       disks that are nearly full
//	install*.go      receiving a leader's state   snapshots.go      offering the state to raft
//	truncate.go      removing old entries         mesh.go           raft's messages on a mesh
//	vote.go          storing a vote atomically    history.go        the terms of entries that left the log
//	diverged.go      stopping instead of discarding committed entries
//	revocations.go   which entries may revoke a client's credentials
//	logdamage.go     damage in a running log      logrepair*.go     repairing the log and the vote
//	pull*.go         replacing a damaged state file with any other member's
//	transport.go     raft.Transport               transport_*.go    one file for each kind of traffic
//	calls.go         what members ask each other  report*.go        the state of a node, for people
//	inspect.go, salvage.go, seed.go               the log of a member that does not run
//	raftlog.go, raftmetrics.go, nodemetrics.go    logging and metrics
//
// The log on disk is package wal, the sessions between members are package mesh.
//
// # What the library leaves to its user
//
// hashicorp/raft leaves much of safety and latency to its user. This section lists what this package does
// about that. Numbers in parentheses are issues of the library.
//
// Heartbeats run through raft's main loop like every other message. The transport ignores
// SetHeartbeatHandler, because that fast path races with the main loop (695). The transport implements
// pre-votes, which the library would otherwise skip silently.
//
// Reads never use VerifyLeader, which counts responses to messages that were sent before the read began.
// Node.ReadIndex reads the leader's commit index. Then a majority confirms the term, with messages that are
// sent after the read began and handled outside raft's loop. Then the member waits until its own Machine has
// reached the index. A follower's request to the leader counts as such a message. Concurrent reads share a
// round. A leader serves no read until the first command of its own term is applied.
//
// The library limits an append to 16 entries, so the transport fills it up to 4 MiB (extendAppend). In a
// pipeline, the library sends one append for each new entry. Without new entries it sends one at each
// CommitTimeout, however many the follower lacks. The transport closes such a
// pipeline (errBehind), and the follower catches up without one. After a rejected append the library reads no
// further response but continues sending, and would block forever once the pipeline is full. So a rejection
// closes the pipeline too (errRefused).
//
// The library's AppliedIndex only means "queued for the Machine", and no-ops never reach the Machine. So this
// package waits for the Machine's own index. It does not use Barrier, Restore or RecoverCluster.
//
// With equal timeouts a failover would take twice the election timeout, so the heartbeat and lease timeouts
// are half of it. A follower whose leader has been silent for that long votes for another member, even if its
// own randomized timer has not fired yet (SilentLeader). A leader whose process has exited is replaced at
// once (monitorLeaderLoss). After a split vote the next timer is twice as long, so a member that has granted a
// pre-vote waits before it asks for votes itself (campaign).
//
// Slow is not dead. The timeouts grow with the measured round trip and sync time, and after failed elections
// (timeoutsFor). Heartbeats do not wait for late responses, and a leader does not step down while a majority
// responds outside raft's loop (Transport.heartbeat). A term and its vote are usually one write (voteStore).
//
// The leader's transport sends each new commit index (Mesh.PushCommit): at once to a follower
// whose clients wait for it, and to the others with the next append or after commitDelay.
// It never sends a follower an index beyond what that follower has
// acknowledged in this term, because the library's follower commits up to the end of its
// own log without a check. CommitTimeout is the fallback.
//
// The state file itself is the snapshot, and its position is read from it. Installs run
// beside raft. The library would write content and position separately and lose the state
// in a crash between the two, and it panics when a longer log is replaced (697). Here the
// file is staged, raft is stopped, and an intent makes the swap of the file and the emptied
// log one step, which Recover finishes after a crash. An install never drops entries that
// follow a matching one. The log is truncated only behind the position of the state file.
//
// The log is written beside raft, too: the library would write an entry to its disk and
// only then replicate it. Raft therefore counts entries that are still being written. So
// nothing that leaves the process goes beyond the entries on stable storage: the commit index
// in messages and entries, the applied entries, and the responses that say that entries are
// stored. Membership entries are written at once. A failed write ends the process.
//
// A leader whose disk hangs would stay the leader (503). When a write takes longer than a quarter of the
// election timeout, a member asks the other voters for a test write. Its own write is hung only if a quorum of
// them is much faster (diskWatch). The member then sends nothing as a leader or candidate (mayLead), tells the
// others to stand for election (resign), and exits after a minute. A leader also resigns if its heartbeats
// arrive while its entries do not (monitorDelivery).
//
// A transfer of leadership can get stuck, for later terms too (696). It goes only to a
// voter that is connected and up to date, and has a deadline. If raft still refuses proposals
// after two election timeouts, it is restarted (checkStuckTransfer).
//
// Raft's configuration entries are the membership. Each change names the membership that it
// was meant for. A change takes effect as soon as it is in a member's log, before it is
// committed, and needs the new majority. Therefore an added voter has no vote at first (pending,
// a mark in its ServerAddress). It gets one when it and a majority of the new membership are up
// to date (promotePendingLoop). A removed member stops when the committed membership lacks it, or
// when the voters confirm that it was removed (votersConfirmRemoval).
//
// Votes and configurations compare addresses. So LocalAddr, EncodePeer and DecodePeer use
// the member id. The ServerAddress of a configuration entry has URLs and marks, which the
// mesh resolves.
//
// BootstrapCluster is not atomic, and does not detect members with different initial configurations. Here the
// first entry is the same on every member. It is written only after a majority of the planned members has the
// same plan and none of them knows this member with another data directory (FirstStart, Claims). An empty log
// with a term is bootstrapped again.
//
// The library limits caches and batches by their number of entries, but entries vary widely in size here. So
// the log's cache, appends, pipelines, the queue of unwritten entries, and the entries kept behind a snapshot
// are limited in bytes.
//
// Propose reports whether an outcome is definite or unknown. The futures of a stopped raft may never
// complete, or may report success for an entry that was not applied. So every wait has a deadline, and a
// success is checked against the Machine.
//
// The transport sets its own timeouts: an election timeout for heartbeats, the length of an election for
// votes, five seconds and the time of the transfer for appends (appendTimeLeft),
// and ten seconds without progress for installs.
//
// Each entry records the commit index of the leader that wrote it. Open replays the log up
// to the highest one recorded before anything is served. So revisions never appear to go
// back after a restart.
//
// Raft's own log goes to zerolog and its metrics to Prometheus, by one bridge each.
//
// # Departures from textbook Raft
//
// Each one is listed with the reason why it is safe.
//
//   - Some elections skip the pre-vote (monitorLeaderLoss, startFirstElection), and some pre-votes are
//     withheld (campaign). Safety never depends on pre-votes.
//   - A member votes although it knows a leader, or does not know the candidate (inbox.decode). It
//     still compares the logs and votes once per term. Reads do not rely on a leader lease.
//   - A member that an uncommitted membership excludes may stand for election (monitorExclusion). It
//     does not count its own vote.
//   - After a restart, a member rejects even a repeated request in the term of its vote (voteStore).
//     It also rejects a candidate whose log ends before its commit index. Rejecting is always safe.
//   - Entries count before they are durable, but nothing that depends on them leaves the process
//     until they are (wal.Log).
//   - Commit indexes are pushed, and recorded in entries. Neither goes beyond a part of the log that
//     is known to match the leader's (commitPusher, boundAppend).
//   - Entries before the start of the log are dropped from an append without Raft's consistency
//     check, because they are committed (prepareAppend).
//   - Replication reads the log outside raft's main loop, so a former leader could send a mix of two
//     logs. It sends nothing once its term has ended (checkTerm).
//   - Snapshots are installed while raft is stopped, after the term and the log are checked again.
//   - A follower does not trust a leader that lacks committed entries, and stops (commitGuard).
//
// # Order of writes
//
// A crash between any two of these writes leaves a valid state. TestCrashAtEveryWrite,
// TestInstall_crashAnywhere and the tests of package wal crash between them.
//
//   - The term precedes the entries and a state of that term. It precedes the vote, or is written
//     with it. The vote's term and candidate are one write.
//   - Conflicting entries are removed before their replacements are written. None was committed.
//   - An entry is durable before it is applied, so the state file never passes the end of the log.
//   - Truncation: the state file, the term history, then the removal of entries.
//   - Emptying the log: the index after which it continues, then the removal of entries.
//   - Install: the staged file, the term, the intent, the rename, the emptied log, the removal of the
//     intent, then the term history. A gap in the history only weakens commitGuard.
//   - Replacing a damaged state: the staged file, a second name for the damaged one, then the rename. If
//     the log lacks the new state's last entry, the steps of an install take the place of the rename.
//   - First start: the member's own claim, a majority's, the first term, then the first entry.
//
// # Goroutines
//
// A Node owns raft's own goroutines, the writer of the log, and one goroutine each for truncation, installs
// and the current round of reads. One more watches each of these: leadership, the first election, leader
// loss, exclusion, pending members, removal, the timeouts, the delivery of entries, a hanging disk,
// and free space. A Transport has three goroutines
// for each peer and one for each pipeline.
package raftstore
