package raftstore

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/mesh"
)

func TestInstall_becomesTheState(t *testing.T) {
	b := newInstallFixture(t, t.TempDir(), nil)
	b.seedState(t)

	args, content := leaderState(50, 3, 5<<20)
	b.mustInstall(t, args, content)
	b.assertCommands(t, numberedCommands(50))
	if b.node.logs.Start() != 50 || b.node.LastIndex() != 50 || b.node.Term() < 3 {
		t.Errorf("log starts after %d, last index %d, term %d", b.node.logs.Start(), b.node.LastIndex(), b.node.Term())
	}
	assertNothingStaged(t, b.dir)

	b.appendEntries(t, 3, 50, 3, 51, "51", "52")
	testkit.Until(t, "the entry after the installed state", func() bool { return b.machine.Applied() == 51 })
	b.assertCommands(t, numberedCommands(51))

	b.close()
	if b.machine.drained != 1 {
		t.Errorf("%d replaced files were closed", b.machine.drained)
	}

	b = newInstallFixture(t, b.dir, nil)
	b.assertCommands(t, numberedCommands(51)[:50]) // 51 is in the log, but no entry records it as committed
	b.appendEntries(t, 3, 52, 3, 52)
	testkit.Until(t, "the log after a restart", func() bool { return b.machine.Applied() == 52 })
	b.assertCommands(t, numberedCommands(52))
}

// A snapshot that is not newer than the state is not installed.
func TestInstall_notNewer(t *testing.T) {
	b := newInstallFixture(t, t.TempDir(), nil)
	b.seedState(t)
	args, content := leaderState(8, 2, 0)
	b.mustInstall(t, args, content)
	if b.machine.installed != 0 || b.node.LastIndex() != 10 {
		t.Errorf("%d installs, last index %d", b.machine.installed, b.node.LastIndex())
	}
	assertNothingStaged(t, b.dir)
}

// The same holds if the snapshot comes so late that the log was truncated beyond its last entry.
// The leader continues from there, and the truncated entries are not needed.
func TestInstall_olderThanTheLog(t *testing.T) {
	b := newInstallFixture(t, t.TempDir(), nil)
	b.seedState(t)
	b.machine.sync()
	if err := b.node.logs.DeleteRange(1, 7); err != nil {
		t.Fatal(err)
	}

	args, content := leaderState(5, 2, 0)
	b.mustInstall(t, args, content)
	if b.machine.installed != 0 || b.machine.Applied() != 8 {
		t.Errorf("%d installs, applied up to %d: what was acknowledged is gone", b.machine.installed, b.machine.Applied())
	}
}

// A state may be sent again while the log continues right behind it, because the leader may have
// lost the responses. The same holds for the entries after it.
func TestInstall_again(t *testing.T) {
	b := newInstallFixture(t, t.TempDir(), nil)
	b.seedState(t)
	args, content := leaderState(50, 3, 0)
	b.mustInstall(t, args, content)

	b.mustInstall(t, args, content)
	b.appendEntries(t, 3, 50, 3, 51, "51")
	testkit.Until(t, "the entry after the state", func() bool { return b.machine.Applied() == 51 })

	b.mustInstall(t, args, content)
	b.appendEntries(t, 3, 50, 3, 52, "51", "52")
	testkit.Until(t, "the entry after those that came again", func() bool { return b.machine.Applied() == 52 })
	b.assertCommands(t, numberedCommands(52))

	b.machine.sync()
	if err := b.node.logs.DeleteRange(51, 51); err != nil {
		t.Fatal(err)
	}
	b.mustInstall(t, args, content)
	b.appendEntries(t, 3, 50, 3, 53, "51", "52", "53")
	testkit.Until(t, "the entry after those that were cut off", func() bool { return b.machine.Applied() == 53 })
	b.assertCommands(t, numberedCommands(53))

	if b.machine.installed != 1 {
		t.Errorf("installed %d times", b.machine.installed)
	}
}

// If the log has the last entry of the state, the entries behind it are kept, because they were
// acknowledged (section 7 of the Raft paper).
func TestInstall_logHasItsLastEntry(t *testing.T) {
	b := newInstallFixture(t, t.TempDir(), nil)
	b.seedState(t)
	args, content := leaderState(9, 2, 0)
	b.mustInstall(t, args, content)
	if last := b.node.LastIndex(); last != 10 {
		t.Errorf("the log ends at %d: entry 10 was acknowledged", last)
	}

	args, content = leaderState(9, 3, 0) // committed instead of this member's entry
	b.mustInstall(t, args, content)
	if last := b.node.LastIndex(); last != 9 || b.machine.Applied() != 9 {
		t.Errorf("the log ends at %d, applied %d, after a state that it does not match", last, b.machine.Applied())
	}
}

// The log may get the state's last entry while the state is received.
func TestInstall_logGetsItsLastEntryMeanwhile(t *testing.T) {
	b := newInstallFixture(t, t.TempDir(), nil)
	b.seedState(t)
	args, content := leaderState(11, 2, 0)
	machine := b.machine
	machine.mu.Lock()
	machine.preparing = func() { b.appendEntries(t, 3, 10, 2, 8); b.appendOldTerm(t, 10, "11", "12") }
	machine.mu.Unlock()

	b.mustInstall(t, args, content)
	if last := b.node.LastIndex(); last != 12 || machine.installed != 0 {
		t.Errorf("the log ends at %d, %d installs: entry 12 was acknowledged", last, machine.installed)
	}
	assertNothingStaged(t, b.dir)
}

// appendOldTerm makes member 2 append entries of term 2 from a leader of term 3.
func (b *installFixture) appendOldTerm(t testing.TB, prev uint64, data ...string) {
	args := &raft.AppendEntriesRequest{RPCHeader: testHeader, Term: 3, PrevLogEntry: prev, PrevLogTerm: 2}
	for i, d := range data {
		args.Entries = append(args.Entries, &raft.Log{Index: prev + 1 + uint64(i), Term: 2, Data: []byte(d)})
	}
	var resp raft.AppendEntriesResponse
	if err := b.leader.AppendEntries(peer2, "", args, &resp); err != nil || !resp.Success {
		t.Errorf("append after %d: %+v, %v", prev, resp, err)
	}
}

func TestInstall_oldTerm(t *testing.T) {
	b := newInstallFixture(t, t.TempDir(), nil)
	b.seedState(t)
	b.appendEntries(t, 7, 10, 2, 8)
	args, content := leaderState(50, 3, 0)
	if resp, err := b.install(args, content); err != nil || resp.Success || resp.Term != 7 {
		t.Fatalf("%+v, %v", resp, err)
	}
	b.assertCommands(t, numberedCommands(8))
	assertNothingStaged(t, b.dir)
}

// A new leader may be elected while the state is loaded.
func TestInstall_oldTermMeanwhile(t *testing.T) {
	b := newInstallFixture(t, t.TempDir(), nil)
	b.seedState(t)
	b.machine.preparing = func() { b.appendEntries(t, 7, 10, 2, 8) }
	args, content := leaderState(50, 3, 0)
	if resp, err := b.install(args, content); err != nil || resp.Success || resp.Term != 7 {
		t.Fatalf("%+v, %v", resp, err)
	}
	b.assertCommands(t, numberedCommands(8))
	assertNothingStaged(t, b.dir)
	b.appendEntries(t, 7, 10, 2, 10)
	testkit.Until(t, "raft continues", func() bool { return b.machine.Applied() == 10 })
}

// A file that is not the announced state changes nothing, and the next install succeeds.
func TestPR22145_snapshotOfAnySize(t *testing.T) {
	t.Parallel()
	args, content := leaderState(50, 3, 1<<20)

	for name, c := range map[string]struct {
		change func(args *raft.InstallSnapshotRequest, content []byte) []byte
		want   error
	}{
		"shorter than announced": {func(_ *raft.InstallSnapshotRequest, content []byte) []byte { return content[:1000] }, errIncomplete},
		"empty":                  {func(args *raft.InstallSnapshotRequest, _ []byte) []byte { args.Size = 0; return nil }, errToyFile},
		"no state file": {func(args *raft.InstallSnapshotRequest, content []byte) []byte {
			return []byte(strings.Repeat("x", len(content)))
		}, errToyFile},
		"cut off": {func(args *raft.InstallSnapshotRequest, content []byte) []byte { args.Size /= 2; return content }, errToyFile},
		"another index": {func(args *raft.InstallSnapshotRequest, content []byte) []byte {
			args.LastLogIndex++
			return content
		}, errPositionMismatch},
		"another term":         {func(args *raft.InstallSnapshotRequest, content []byte) []byte { args.LastLogTerm--; return content }, errPositionMismatch},
		"larger than the disk": {func(args *raft.InstallSnapshotRequest, content []byte) []byte { args.Size = 1 << 60; return content }, errNoSpace},
	} {
		t.Run(name, func(t *testing.T) {
			b := newInstallFixture(t, t.TempDir(), nil)
			b.seedState(t)

			bad := *args
			_, err := b.install(&bad, c.change(&bad, slices.Clone(content)))
			var refused *mesh.CallError
			if !errors.As(err, &refused) || !strings.Contains(refused.Text, c.want.Error()) {
				t.Fatalf("got %v, want %v", err, c.want)
			}
			b.assertCommands(t, numberedCommands(8))
			assertNothingStaged(t, b.dir)

			b.mustInstall(t, args, content)
			b.assertCommands(t, numberedCommands(50))
		})
	}
}

// rawInstall is an install whose frames the test builds by hand.
type rawInstall struct {
	t    testing.TB
	b    *installFixture
	peer *mesh.Peer
	id   uint64
	done chan mesh.Answer
}

func (b *installFixture) startRawInstall(t testing.TB, args *raft.InstallSnapshotRequest) *rawInstall {
	t.Helper()
	r, err := b.leader.peer(peer2)
	if err != nil {
		t.Fatal(err)
	}
	in := &rawInstall{t: t, b: b, peer: r}
	body := mustMarshal(snapshotMessage(args))
	in.id, in.done = in.send(kindSnapshot, body)
	return in
}

func (r *rawInstall) send(kind mesh.Kind, payload []byte) (uint64, chan mesh.Answer) {
	r.t.Helper()
	answers := make(chan mesh.Answer, 1)
	id, err := r.b.leader.request(r.peer, mesh.Request{
		Kind: kind, Lane: mesh.Bulk, Timeout: time.Second, Size: len(payload),
		Encode: func(b []byte) []byte { return append(b, payload...) },
	}, answers)
	if err != nil {
		r.t.Fatal(err)
	}
	return id, answers
}

func (r *rawInstall) chunk(id, offset uint64, data []byte) error {
	_, p := r.send(kindSnapshotChunk, append(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, id), offset), data...))
	return r.awaitResponse(p)
}

func (r *rawInstall) end(sum uint32) error {
	_, p := r.send(kindSnapshotEnd, binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(nil, r.id), sum))
	return r.awaitResponse(p)
}

func (r *rawInstall) awaitResponse(answers chan mesh.Answer) error {
	r.t.Helper()
	select {
	case a := <-answers:
		return a.Err
	case <-time.After(testTimeout):
		r.t.Fatal("no answer")
		return nil
	}
}

// assertRefused checks that an error was returned by the peer and has a text.
func assertRefused(t testing.TB, err error, text string) {
	t.Helper()
	var call *mesh.CallError
	if !errors.As(err, &call) || !strings.Contains(call.Text, text) {
		t.Errorf("got %v, want %s", err, text)
	}
}

func TestInstall_wrongChecksum(t *testing.T) {
	b := newInstallFixture(t, t.TempDir(), nil)
	b.seedState(t)
	args, content := leaderState(50, 3, 0)
	r := b.startRawInstall(t, args)
	if err := r.chunk(r.id, 0, content); err != nil {
		t.Fatal(err)
	}

	sum := crc32.Checksum(content, castagnoli)
	_, _ = r.send(kindSnapshotEnd, binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(nil, r.id), sum+1))
	assertRefused(t, r.awaitResponse(r.done), errChecksum.Error())
	b.assertCommands(t, numberedCommands(8))
	assertNothingStaged(t, b.dir)
}

// Chunks may come in any order and more than once. A chunk that does not belong to the install
// is refused.
func TestInstall_chunks(t *testing.T) {
	b := newInstallFixture(t, t.TempDir(), nil)
	b.seedState(t)
	args, content := leaderState(50, 3, 0)
	r := b.startRawInstall(t, args)

	half := len(content) / 2
	_, secondHalf := r.send(kindSnapshotChunk, append(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, r.id), uint64(half)), content[half:]...))
	assertRefused(t, r.chunk(r.id+1000, 0, content), "no such snapshot")
	assertRefused(t, r.chunk(r.id, 0, make([]byte, chunkBytes+1)), "malformed")
	_, short := r.send(kindSnapshotChunk, []byte{1, 2, 3})
	assertRefused(t, r.awaitResponse(short), "malformed")

	for range 2 {
		if err := r.chunk(r.id, 0, content[:half]); err != nil {
			t.Fatal(err)
		}
	}
	if err := r.awaitResponse(secondHalf); err != nil {
		t.Fatal(err)
	}

	if err := r.end(crc32.Checksum(content, castagnoli)); err != nil {
		t.Fatal(err)
	}
	if err := r.awaitResponse(r.done); err != nil {
		t.Fatal(err)
	}

	b.assertCommands(t, numberedCommands(50))
	assertRefused(t, r.chunk(r.id, 0, content), "no such snapshot")
}

// Of two installs the later one wins, unless its term is older.
func TestInstall_twoAtOnce(t *testing.T) {
	b := newInstallFixture(t, t.TempDir(), nil)
	b.seedState(t)
	args, content := leaderState(50, 3, 0)
	first := b.startRawInstall(t, args)
	if err := first.chunk(first.id, 0, content[:10]); err != nil {
		t.Fatal(err)
	}

	older := *args
	older.Term = 2
	assertRefused(t, b.startRawInstall(t, &older).awaitResult(), "another snapshot")

	newer, newContent := leaderState(60, 4, 0)
	b.mustInstall(t, newer, newContent)
	assertRefused(t, first.awaitResult(), errNewerSnapshot.Error())
	b.assertCommands(t, numberedCommands(60))
	assertNothingStaged(t, b.dir)
}

func (r *rawInstall) awaitResult() error { return r.awaitResponse(r.done) }

// An install whose sender died is aborted after ten seconds. Its partial file is kept for another ten minutes.
func TestInstall_senderDies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newInstallFixture(t, t.TempDir(), nil)
		b.seedState(t)
		args, content := leaderState(50, 3, 0)
		r := b.startRawInstall(t, args)
		if err := r.chunk(r.id, 0, content[:10]); err != nil {
			t.Fatal(err)
		}

		start := time.Now()
		b.leader.mesh.Close()
		staged := statePath(b.dir) + stagedSuffix
		if _, err := os.Stat(staged); err != nil {
			t.Fatal(err)
		}

		for exists(staged) && time.Since(start) < time.Hour {
			time.Sleep(time.Second)
		}
		if took := time.Since(start); took < partialFileTTL || took > partialFileTTL+snapshotStallTimeout+time.Second {
			t.Errorf("removed after %v", took)
		}

		b.close()
		assertNothingStaged(t, b.dir)
	})
}

// The sender gives up a receiver that died after ten seconds, but not one that takes long to
// load the state.
func TestInstall_receiverDiesOrTakesLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newInstallFixture(t, t.TempDir(), nil)
		b.seedState(t)

		b.machine.preparing = func() { time.Sleep(3 * time.Minute) }
		args, content := leaderState(50, 3, 3<<20)
		start := time.Now()
		b.mustInstall(t, args, content)
		if took := time.Since(start); took < 3*time.Minute {
			t.Errorf("installed within %v", took)
		}

		reader := &slowReader{after: 1 << 20, then: func() { b.mesh.Close() }}
		args, _ = leaderState(70, 3, 3<<20)
		start = time.Now()
		if err := b.leader.InstallSnapshot(peer2, "", args, &raft.InstallSnapshotResponse{}, reader); err == nil || time.Since(start) > snapshotStallTimeout+time.Second {
			t.Errorf("install on a member that died: %v after %v", err, time.Since(start))
		}
		b.close()
	})
}

// slowReader yields zeroes, and does something after some of them.
type slowReader struct {
	after int
	then  func()
}

func (r *slowReader) Read(p []byte) (int, error) {
	clear(p)
	if r.after -= len(p); r.after < 0 && r.then != nil {
		r.then()
		r.then = nil
	}
	return len(p), nil
}

func TestInstall_unreadableState(t *testing.T) {
	b := newInstallFixture(t, t.TempDir(), nil)
	args, _ := leaderState(50, 3, 0)
	failing := iotest.ErrReader(errors.New("cannot read"))
	if err := b.leader.InstallSnapshot(peer2, "", args, &raft.InstallSnapshotResponse{}, failing); err == nil || err.Error() != "cannot read" {
		t.Errorf("got %v", err)
	}
}

func TestInstall_impostor(t *testing.T) {
	b := newInstallFixture(t, t.TempDir(), nil)
	args, content := leaderState(50, 3, 0)
	args.RPCHeader = raft.RPCHeader{ProtocolVersion: 3, ID: []byte(memberText(9))}
	_, err := b.install(args, content)
	assertRefused(t, err, "speaks for")
}

// A member may be stopped while it receives a state.
func TestInstall_stoppedMeanwhile(t *testing.T) {
	b := newInstallFixture(t, t.TempDir(), nil)
	b.seedState(t)
	args, content := leaderState(50, 3, 0)
	r := b.startRawInstall(t, args)
	if err := r.chunk(r.id, 0, content[:10]); err != nil {
		t.Fatal(err)
	}

	b.close()
	b = newInstallFixture(t, b.dir, nil)
	b.assertCommands(t, numberedCommands(8))
	b.mustInstall(t, args, content)
	b.assertCommands(t, numberedCommands(50))
	assertNothingStaged(t, b.dir)
}

// After a failure before the intent, the sender may repeat the install. A failure after it ends
// the process, and the next start finishes the install.
func TestInstall_failures(t *testing.T) {
	b := newInstallFixture(t, t.TempDir(), nil)
	b.seedState(t)
	args, content := leaderState(50, 3, 0)

	// A non-empty directory at its path makes writing the intent fail.
	blocked := statePath(b.dir) + intentSuffix
	if err := os.MkdirAll(filepath.Join(blocked, "full"), 0o700); err != nil {
		t.Fatal(err)
	}

	b.machine.preparing = func() {}
	if _, err := b.install(args, content); err == nil {
		t.Fatal("installed without an intent")
	}
	select {
	case err := <-b.fatal:
		if !strings.Contains(err.Error(), "intent") {
			t.Errorf("ended with %v", err)
		}
	case <-time.After(testTimeout):
		t.Fatal("the process keeps running although the state on disk is unknown")
	}
}
