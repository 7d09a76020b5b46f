package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"unsafe"

	"github.com/rs/zerolog"
	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// A full disk must not start a repair, which would replace the file that an earlier one has set aside.
func TestLoadError_lackOfResources(t *testing.T) {
	for cause, want := range map[syscall.Errno]bool{syscall.ENOSPC: false, syscall.EMFILE: false, syscall.EIO: true} {
		if err := loadError("db", &os.PathError{Op: "write", Path: "db", Err: cause}); errors.Is(err, ErrCorrupt) != want {
			t.Errorf("%v: %v", cause, err)
		}
	}
}

// fileWithAllPageKinds makes a state file with every kind of page: branches, leaves with
// and without overflow, inline buckets, free pages.
func fileWithAllPageKinds(t *testing.T) (path string) {
	t.Helper()
	m := openMachine(t, filepath.Join(t.TempDir(), "db"))
	m.Configure(1, 1, members(1, 2, 3))
	index := uint64(1)
	apply := func(parts ...any) {
		index++
		m.Command(index, 2, 0, entryOf(t, 2, index, parts...))
	}

	generation, err := ledger.Create(&conclavepb.Generation{
		Number: 1, TrustDomain: "t", PeerCa: []byte("a"), PeerCaCross: []byte("b"), ClientCa: []byte("c"),
		SealedPeerKey: []byte("d"), SealedClientKey: []byte("e"),
	})
	if err != nil {
		t.Fatal(err)
	}
	m.Command(index+1, 2, 0, AppendRaw(AppendHeader(nil, 2, 1), KindLedger, Origin{}, generation))
	index++
	apply(KindAttributes, &conclavepb.Attributes{Member: 2, Name: "two", ClientUrls: []string{"http://two:2379"}},
		KindClusterVersion, &conclavepb.ClusterVersion{Version: "3.7.0"})

	for i := range 200 {
		apply(KindPut, &pb.PutRequest{Key: fmt.Appendf(nil, "key-%03d", i%150), Value: bytes.Repeat([]byte{byte(i)}, 100+i)})
		if i%40 == 0 {
			apply(KindPut, &pb.PutRequest{Key: fmt.Appendf(nil, "large-%d", i), Value: bytes.Repeat([]byte{byte(i)}, 3*4096)})
			apply(KindDeleteRange, &pb.DeleteRangeRequest{Key: fmt.Appendf(nil, "key-%03d", i/2)})
			m.Publish()
			commit(t, m)
		}
	}

	apply(KindCompact, &pb.CompactionRequest{Revision: 100})
	m.Publish()
	for m.Prune() {
	}
	commit(t, m)

	path = filepath.Join(t.TempDir(), "sent") // without the room to grow that a file in use has
	writeSnapshot(t, m, path)
	closeMachine(t, m)
	return path
}

// dumpState is everything that a state file holds, as a member sees it.
func dumpState(m *Machine) (string, error) {
	h, err := m.HashKV(0)
	if err != nil {
		return "", err
	}
	v := m.View()
	resp, err := v.KV.Range(&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	if err != nil {
		return "", err
	}
	index, conf := m.Synced().Membership()
	at, term := m.Synced().Position()
	kvs, err := proto.Marshal(&pb.RangeResponse{Kvs: resp.Kvs}) // much faster than printing them
	return fmt.Sprint(h, v.KV.CompactRev(), v.Members.All(), v.Members.removed, v.ClusterVersion,
		fmt.Sprintf("%x", v.Ledger.Digest()), index, conf, at, term, string(kvs)), err
}

// A region is a part of the file, [from, to).
type region struct{ from, to int }

// recordRegions returns the regions of the file that hold keys and values. Changes there do not affect its
// structure.
func recordRegions(t *testing.T, path string, content []byte) (list []region) {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()

	base := db.Info().Data
	offsetOf := func(b []byte) int { return int(uintptr(unsafe.Pointer(unsafe.SliceData(b))) - base) }
	err = db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(_ []byte, b *bbolt.Bucket) error {
			return b.ForEach(func(k, v []byte) error {
				size := len(k) + len(v)
				from := offsetOf(k)
				if from >= 0 && from < len(content) {
					list = append(list, region{from, from + size})
					return nil
				}

				// The record is in an inline bucket, which bbolt copies, so its address gives no offset. Find every occurrence instead.
				record := append(slices.Clone(k), v...)
				for from := bytes.Index(content, record); from >= 0; {
					list = append(list, region{from, from + size})
					next := bytes.Index(content[from+1:], record)
					if next < 0 {
						break
					}
					from += 1 + next
				}
				return nil
			})
		})
	})
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// Opening a file with flipped bits or a missing end never crashes the process. Either the
// content is the same, or Open returns an error. Only changes in the bytes of a record may go
// unnoticed, because they have no checksum.
func TestOpen_damage(t *testing.T) {
	t.Parallel()
	path := fileWithAllPageKinds(t)
	good, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	m := openMachine(t, path)
	want, err := dumpState(m)
	if err != nil {
		t.Fatal(err)
	}
	closeMachine(t, m)
	recordRegions := recordRegions(t, path, good)

	trial := filepath.Join(t.TempDir(), "db")
	counts := map[string]int{}
	openDamaged := func(name string, bad []byte, offset int) {
		if err := os.WriteFile(trial, bad, 0o600); err != nil {
			t.Fatal(err)
		}

		m, err := Open(Options{Path: trial, Quota: 1 << 20, Log: zerolog.Nop()})
		switch {
		case errors.Is(err, ErrCorrupt):
			if !strings.Contains(err.Error(), trial) {
				t.Errorf("%s: %v", name, err)
			}
			counts["told"]++
			return
		case errors.Is(err, ErrNewerFormat):
			counts["told as newer"]++
			return
		case err != nil:
			t.Errorf("%s: %v", name, err)
			return
		}
		defer m.file.Load().db.Load().Close()

		got, err := dumpState(m)
		inRecord := slices.ContainsFunc(recordRegions, func(r region) bool { return r.from <= offset && offset < r.to })
		switch {
		case err != nil:
			counts["told when read"]++
		case got == want:
			counts["the same"]++
		case inRecord:
			counts["another record"]++
		default:
			t.Errorf("%s: opened with another content", name)
		}

		m.file.Load().db.Load().NoSync = true
		// A state file that opens also accepts writes.
		m.Command(m.Applied()+1, 9, 0, entryOf(t, 9, 1, KindPut, &pb.PutRequest{Key: []byte("next")}))
		m.Publish()
		if err := m.Commit(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}

	flip := func(offset int, bits byte) {
		bad := slices.Clone(good)
		bad[offset] ^= bits
		openDamaged(fmt.Sprintf("byte %d (page %d + %d) ^ %#x", offset, offset/4096, offset%4096, bits), bad, offset)
	}

	pages := map[uint16]int{}
	for pageStart := 0; pageStart+4096 <= len(good); pageStart += 4096 {
		kind := binary.NativeEndian.Uint16(good[pageStart+8:]) // the flags in the page header
		step, limit := 1, 80                                   // heads and first elements of each kind of page, then samples
		if pages[kind]++; pages[kind] > testkit.Cases(0, 1) {
			step = 7
			limit = 40
		}

		for i := 0; i < limit; i += step {
			flip(pageStart+i, 1<<(i%8))
		}
		sampled := testkit.Cases(2003, 531)
		for i := limit; i < 4096; i += sampled {
			flip(pageStart+i, 0x80)
		}

		if pageStart > 0 { // an empty file is a new one
			openDamaged(fmt.Sprintf("cut at %d", pageStart), good[:pageStart], pageStart)
		}
		openDamaged(fmt.Sprintf("cut at %d", pageStart+1000), good[:pageStart+1000], pageStart)

		zero := slices.Clone(good)
		clear(zero[pageStart : pageStart+4096])
		// The two meta pages are left to TestOpen_damagedMeta.
		if pageStart >= 2*4096 {
			openDamaged(fmt.Sprintf("page at %d is zero", pageStart), zero, pageStart)
		}
	}

	t.Logf("pages by kind %v, outcomes %v", pages, counts)
	if counts["told"] == 0 || counts["the same"] == 0 {
		t.Fatal("ineffective test: want both detected and harmless damage")
	}
}

// A damaged meta page means that a commit did not finish, so the other one is used. A file without an intact
// meta page is damaged.
func TestOpen_damagedMeta(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	m := openMachine(t, path)
	for i := range uint64(3) {
		putLargeValues(t, m, "k", 5*i+1, 5*i+5)
		commit(t, m)
	}
	closeMachine(t, m)

	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	newest, err := boltfile.NewestMeta(f)
	if err != nil {
		t.Fatal(err)
	}

	damage := func(page uint64) {
		if _, err := f.WriteAt([]byte("damage"), int64(page%2)*newest.PageSize+boltfile.HeaderSize+20); err != nil {
			t.Fatal(err)
		}
	}

	// With the newest meta page damaged, the file opens at the previous commit, index 10. 0 stands for both pages damaged.
	for _, want := range []uint64{10, 0} {
		damage(newest.Txn)
		if want == 0 { // opening the file has written the first one again
			damage(newest.Txn + 1)
		}

		m, err := Open(Options{Path: path, Quota: 1 << 20, Log: zerolog.Nop()})
		if want == 0 {
			if !errors.Is(err, ErrCorrupt) {
				t.Fatalf("without a meta page: %v", err)
			}
			t.Log(err)
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		if index, _ := m.Synced().Position(); index != want {
			t.Fatalf("opened at index %d, want %d", index, want)
		}
		m.file.Load().db.Load().Close()
	}
}
