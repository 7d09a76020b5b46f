package raftstore

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/mesh"
)

// countChunks counts the bytes of the state that are sent from now on.
func (b *installFixture) countChunks() *atomic.Int64 {
	var sent atomic.Int64
	b.net.mu.Lock()
	defer b.net.mu.Unlock()
	b.net.filter = func(_, _ uint64, raw []byte) bool {
		if f, ok := mesh.Peek(raw); ok && f.Kind == kindSnapshotChunk {
			sent.Add(int64(len(f.Payload) - chunkHeaderLen))
		}
		return true
	}
	return &sent
}

var errLost = errors.New("the leader is lost")

// sendPartial sends the first bytes of a state.
func (b *installFixture) sendPartial(t testing.TB, args *raft.InstallSnapshotRequest, content []byte, after int) {
	t.Helper()
	data := io.MultiReader(bytes.NewReader(content[:after]), iotest.ErrReader(errLost))
	if err := b.leader.InstallSnapshot(peer2, "", args, &raft.InstallSnapshotResponse{}, data); !errors.Is(err, errLost) {
		t.Fatalf("got %v", err)
	}
}

// largeState is a state of 40 chunks. Its chunks differ.
func largeState(index, term uint64, seed uint64) (*raft.InstallSnapshotRequest, []byte) {
	// The padding is base64 in JSON, which turns 3 bytes into 4. The loop overwrites that text with random letters.
	args, content := leaderState(index, term, 40*chunkBytes*3/4)
	rng := rand.New(rand.NewPCG(seed, 1))
	for i := bytes.Index(content, []byte(`"Padding":"`)) + 11; i < len(content)-8; i++ {
		content[i] = 'a' + byte(rng.Uint32()%26)
	}
	return args, content
}

// An install resumes from the partial file, also after a restart of the receiver.
func TestInstall_continues(t *testing.T) {
	t.Parallel()
	for name, restart := range map[string]bool{"connection lost": false, "receiver restarted": true} {
		t.Run(name, func(t *testing.T) {
			b := newInstallFixture(t, t.TempDir(), nil)
			b.seedState(t)

			args, content := largeState(50, 3, 1)
			b.sendPartial(t, args, content, 30*chunkBytes)
			testkit.Until(t, "the chunks in progress are written", func() bool {
				part, err := os.Stat(statePath(b.dir) + stagedSuffix)
				return err == nil && part.Size() >= 30*chunkBytes
			})
			if restart {
				b.close()
				b = newInstallFixture(t, b.dir, nil)
			}

			newer := slices.Clone(content)
			newer[len(newer)/3] ^= 1 // one page has changed meanwhile
			sent := b.countChunks()
			b.mustInstall(t, args, newer)
			b.assertCommands(t, numberedCommands(50))
			if got := sent.Load(); got > int64(len(content)-25*chunkBytes) {
				t.Errorf("%d of %d bytes were sent again", got, len(content))
			}
			assertNothingStaged(t, b.dir)
		})
	}
}

// However the partial file is damaged, the installed state is the leader's.
func TestInstall_continuesWithDamage(t *testing.T) {
	testkit.SkipSlowUnderRace(t, "repeats a large transfer for each kind of damage")
	t.Parallel()

	args, content := largeState(50, 3, 1)
	for name, damage := range map[string]func(part []byte) []byte{
		"a byte":            func(part []byte) []byte { part[5*chunkBytes+17] ^= 4; return part },
		"zeroes at the end": func(part []byte) []byte { clear(part[len(part)/2:]); return part },
		"cut off":           func(part []byte) []byte { return part[:7*chunkBytes+5] },
		"empty":             func([]byte) []byte { return nil },
		"longer":            func(part []byte) []byte { return append(slices.Clone(content), part...) },
		"another state":     func([]byte) []byte { _, other := largeState(60, 3, 2); return other },
	} {
		t.Run(name, func(t *testing.T) {
			b := newInstallFixture(t, t.TempDir(), nil)
			b.seedState(t)
			b.sendPartial(t, args, content, 20*chunkBytes)
			b.close()

			path := statePath(b.dir) + stagedSuffix
			part, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, damage(part), 0o600); err != nil {
				t.Fatal(err)
			}

			b = newInstallFixture(t, b.dir, nil)
			b.mustInstall(t, args, content)
			b.assertCommands(t, numberedCommands(50))
			assertNothingStaged(t, b.dir)
		})
	}
}

// Installs of several leaders break off anywhere, and the last one is installed.
func TestInstall_breaksAnywhere(t *testing.T) {
	testkit.SkipSlowUnderRace(t, "repeats a transfer for each point of interruption")
	t.Parallel()
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 2))

	b := newInstallFixture(t, t.TempDir(), nil)
	b.seedState(t)
	for range testkit.Cases(3, 12) {
		args, content := largeState(50+rng.Uint64N(3), 3, rng.Uint64N(2))
		b.sendPartial(t, args, content, rng.IntN(len(content)))
		if rng.IntN(3) == 0 {
			b.close()
			b = newInstallFixture(t, b.dir, nil)
		}
	}

	args, content := largeState(60, 3, 1)
	b.mustInstall(t, args, content)
	b.assertCommands(t, numberedCommands(60))
	assertNothingStaged(t, b.dir)
}
