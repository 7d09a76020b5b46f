package offline

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// The lost members may have acknowledged entries that the survivor does not know to be committed,
// so Recover applies the whole log.
func TestRecover_appliesUncommittedEntries(t *testing.T) {
	old := stoppedMember(t, []string{"a"}, []string{"b", "c", "d"}, 3)
	recovered := newFiles(t)
	before := readFile(t, old.state)

	got, err := Recover(RecoverOptions{OldState: old.state, OldLog: old.log, State: recovered.state, Log: recovered.log, Members: members(9), Bump: 10})
	testkit.Must(t, err)
	if got.Agreed != 3 || !got.AgreedAt.Equal(writtenAt(3)) || got.Last != 5 || got.Revision != 15 {
		t.Errorf("recovered %+v; want committed revision 3, last revision 5, bumped to 15", got)
	}

	view := recovered.open(t)
	wantKeys(t, view, 0, "a b c d")
	if all := view.Members.All(); len(all) != 1 || all[0].ID != 9 {
		t.Errorf("members: %+v", all)
	}
	if !bytes.Equal(readFile(t, old.state), before) {
		t.Error("the survivor's state file was modified")
	}
}

// Without the state file, a truncated log lacks data. Recover must not return the rest as complete.
func TestRecover_rejectsGapBeforeLog(t *testing.T) {
	old := stoppedMember(t, []string{"a"}, []string{"b"}, 2)
	recovered := newFiles(t)
	testkit.Must(t, os.Remove(old.state))
	_, err := Recover(RecoverOptions{OldState: old.state, OldLog: old.log, State: recovered.state, Log: recovered.log, Members: members(9)})
	if !errors.Is(err, raftstore.ErrLogAheadOfState) {
		t.Errorf("recover: %v", err)
	}
}

// A member without CAs must not replace the ledger of the restored state with an empty one.
func TestLedgerFromMember_rejectsMemberWithoutCAs(t *testing.T) {
	newer := stoppedMember(t, []string{"a"}, []string{"b"}, 2)
	state := stoppedMember(t, nil, nil, 0).state
	if err := LedgerFromMember(state, newer.state, newer.log, zerolog.Nop()); err == nil || !strings.Contains(err.Error(), "no built-in CA") {
		t.Errorf("the ledger was replaced: %v", err)
	}
	if _, err := os.Stat(state + ".newer"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the temporary copy was not removed: %v", err)
	}
}

func TestLedgerFromSnapshot_verifiesChecksum(t *testing.T) {
	snapshot := snapshotOf(t, "a")
	data := readFile(t, snapshot)
	data[len(data)-1] ^= 1
	testkit.Must(t, os.WriteFile(snapshot, data, 0o600))
	if err := LedgerFromSnapshot(stoppedMember(t, nil, nil, 0).state, snapshot); !errors.Is(err, fsm.ErrNotSnapshot) {
		t.Errorf("a damaged snapshot was accepted: %v", err)
	}
}

// A recovery keeps the checksums, so a damaged value is named and never served. Other damage stops it.
func TestRecover_damagedSurvivor(t *testing.T) {
	for damaged, recovers := range map[string]bool{"value of a": true, "consistent_index": false} {
		old := newFiles(t)
		recovered := newFiles(t)
		testkit.Must(t, digest.NewFile(old.state))
		old.write(t, []string{"a", "b"}, []string{"c"}, 3)

		flipped := []byte(damaged)
		flipped[0] ^= 1
		testkit.Must(t, os.WriteFile(old.state, bytes.ReplaceAll(readFile(t, old.state), []byte(damaged), flipped), 0o600))

		got, err := Recover(RecoverOptions{OldState: old.state, OldLog: old.log, State: recovered.state, Log: recovered.log, Members: members(9), Bump: 10})
		if (err == nil) != recovers || strings.Contains(got.Warning, `"a" at revision 2`) != recovers {
			t.Fatalf("%s: %+v, %v", damaged, got, err)
		}
		if !recovers {
			continue
		}

		keys := recovered.open(t).KV
		if resp, err := keys.Range(&pb.RangeRequest{Key: []byte("a")}); !errors.Is(err, kv.ErrCorrupt) {
			t.Errorf("the damaged key: %v, %v", resp, err)
		}
		if resp, err := keys.Range(&pb.RangeRequest{Key: []byte("b"), RangeEnd: []byte("d")}); len(resp.GetKvs()) != 2 {
			t.Errorf("the other keys: %v, %v", resp, err)
		}
	}
}
