package fsm

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/kv"
)

// copySource returns a machine with 1,200 revisions and a lease, and the path of its file.
func copySource(t *testing.T, checksummed, compress bool) (*Machine, string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "db")
	if checksummed {
		if err := digest.NewFile(path); err != nil {
			t.Fatal(err)
		}
	}

	m := openWithCompression(t, path, compress)
	t.Cleanup(func() { _ = m.Close() })
	m.Configure(1, 1, members(1, 2, 3))
	for i := uint64(2); i <= 1200; i++ {
		m.Command(i, 2, 0, entryOf(t, 2, i, KindPut, &pb.PutRequest{Key: []byte{'k', byte('a' + i%26)}, Value: bytes.Repeat(object(i), 2)[:300]}))
		if compress && i%300 == 0 { // so that later values use a dictionary
			m.Publish()
			commit(t, m)
		}
	}

	m.Command(1201, 2, 0, entryOf(t, 2, 1201, KindLeaseGrant, &pb.LeaseGrantRequest{ID: 7, TTL: 70}))
	m.Publish()
	commit(t, m)
	return m, path
}

// readBackup returns what a client reads, up to the first error.
func readBackup(m *Machine, prepare func(*Backup, func() error) error) ([]byte, error) {
	b, err := m.Backup()
	if err != nil {
		return nil, err
	}
	defer b.Close()
	if err := prepare(b, noThrottle); err != nil {
		return nil, err
	}
	return io.ReadAll(b)
}

func writeTempSnapshot(t *testing.T, content []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "copy")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// Every copy of a checksummed file has the content and the hashes of a file without checksums.
func TestCopies_ofAChecksummedFile(t *testing.T) {
	legacy, _ := copySource(t, false, false)
	want, err := InspectSnapshot(plainSnapshot(t, legacy))
	wantHash, errHash := legacy.Hash()
	if err != nil || errHash != nil {
		t.Fatal(err, errHash)
	}

	for _, compress := range []bool{false, true} {
		m, _ := copySource(t, true, compress)
		native, err := readBackup(m, (*Backup).MakeNative)
		if hash, errHash := m.Hash(); err != nil || errHash != nil || hash != wantHash {
			t.Fatalf("hash %x, want %x; %v, %v", hash, wantHash, err, errHash)
		}
		if smaller := int64(len(native)) < want.Size*9/10; smaller != compress {
			t.Errorf("the native copy has %d bytes, the plain one %d", len(native), want.Size)
		}

		raw := filepath.Join(t.TempDir(), "raw")
		writeSnapshot(t, m, raw)
		for name, path := range map[string]string{"plain": plainSnapshot(t, m), "native": writeTempSnapshot(t, native), "raw": raw} {
			got, err := InspectSnapshot(path)
			if got.Size = want.Size; err != nil || got != want {
				t.Errorf("%s: %+v, %v; want %+v", name, got, err, want)
			}

			if found, err := Import(path, ImportOptions{Members: members(9), Bump: 1000}); err != nil || found.Revision != want.Revision+1000 || found.Warning != "" {
				t.Errorf("%s: imported %+v, %v", name, found, err)
			}
			err = viewSnapshot(path, func(tx *bbolt.Tx) error {
				if packed := tx.Bucket(kv.BucketDictionaries) != nil; digest.Enabled(tx) != (name == "raw") || (packed && name == "plain") {
					t.Errorf("%s: checksummed %v, compressed %v", name, digest.Enabled(tx), packed)
				}
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		}
	}
}

// flipStored flips the last bit of a record without updating checksums.
func flipStored(tx *bbolt.Tx, bucket string, k []byte) error {
	b := tx.Bucket([]byte(bucket))
	if k == nil {
		k, _ = b.Cursor().First()
	}
	v := bytes.Clone(b.Get(k))
	v[len(v)-1] ^= 1
	return b.Put(k, v)
}

func TestCopies_damageDoesNotLeave(t *testing.T) {
	t.Parallel()
	id := revisionKey(1100, 0) // of key ki
	flip := func(tx *bbolt.Tx) error { return flipStored(tx, "key", id) }
	missing := func(tx *bbolt.Tx) error {
		err := flip(tx)
		_, errMark := kv.MarkMissing(tx, id)
		return errors.Join(err, errMark)
	}

	for name, tt := range map[string]struct {
		damage          func(*bbolt.Tx) error
		value, installs bool
	}{
		"value":         {damage: flip, value: true},
		"missing value": {damage: missing, value: true, installs: true},
		"absent record": {damage: func(tx *bbolt.Tx) error { return tx.Bucket(kv.BucketKey).Delete(id) }},
		"lease":         {damage: func(tx *bbolt.Tx) error { return flipStored(tx, "lease", nil) }},
		"absent bucket": {damage: func(tx *bbolt.Tx) error { return tx.DeleteBucket([]byte("authRoles")) }},
	} {
		t.Run(name, func(t *testing.T) {
			m, path := copySource(t, true, false)
			reported := false
			m.kvOptions.OnDamage = new(func(d *kv.Damage) { reported = bytes.Equal(d.ID, id) })
			if err := m.file.Load().db.Load().Update(tt.damage); err != nil {
				t.Fatal(err)
			}
			if tt.installs {
				checkWithheldOnce(t, m)
			}

			s, err := m.Snapshot()
			if err != nil {
				t.Fatal(err)
			}
			n, err := s.WriteTo(io.Discard)
			if (err == nil) != tt.installs || (n == s.Size()) != tt.installs || s.Close() != nil {
				t.Errorf("sent %d bytes of %d: %v", n, s.Size(), err)
			}
			if reported != tt.value || (m.Halted() == nil) != tt.value {
				t.Errorf("value reported: %v, halted: %v", reported, m.Halted())
			}

			content, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			_, errPlain := readBackup(m, (*Backup).MakePlain)
			_, errNative := readBackup(m, (*Backup).MakeNative)
			_, errHash := m.Hash()
			_, errStatus := InspectSnapshot(writeTempSnapshot(t, content))
			_, errSource := OpenSource(writeTempSnapshot(t, content))
			for i, err := range []error{errPlain, errNative, errHash, errStatus, errSource} {
				if err == nil || (tt.value && !strings.Contains(err.Error(), `"ki" at revision 1100`)) {
					t.Errorf("reader %d: %v", i, err)
				}
			}
			checkReceived(t, writeTempSnapshot(t, content), tt.installs)

			imported := writeTempSnapshot(t, content)
			found, err := Import(imported, ImportOptions{Members: members(9)})
			if (err == nil) != tt.value || strings.Contains(found.Warning, `"ki"`) != tt.value {
				t.Errorf("imported %+v, %v", found, err)
			}
			if _, err := InspectSnapshot(imported); err == nil {
				t.Error("the import has hidden the damage")
			}
		})
	}
}

// checkWithheldOnce checks that a member does not send a missing value that it was not aware of. It must
// first ask the receiver for it.
func checkWithheldOnce(t *testing.T, m *Machine) {
	t.Helper()
	s, err := m.Snapshot()
	must(t, err)
	defer s.Close()
	if n, err := s.WriteTo(io.Discard); !errors.Is(err, kv.ErrCorrupt) || n == s.Size() || len(m.Unreadable()) != 1 {
		t.Errorf("sent %d bytes of %d: %v; unreadable: %v", n, s.Size(), err, m.Unreadable())
	}
}

// A restored database keeps nothing of the old cluster where a salvage would find it.
func TestImport_erasesUnusedPages(t *testing.T) {
	m, path := copySource(t, true, false)
	unfinished := []byte("written by an unfinished commit")
	db := m.file.Load().db.Load()
	must(t, db.Update(func(tx *bbolt.Tx) error {
		return digest.Put(tx, bucketMeta, unfinished, bytes.Repeat(unfinished, 5000))
	}))
	must(t, db.Update(func(tx *bbolt.Tx) error { return digest.Delete(tx, bucketMeta, unfinished) }))

	content, err := os.ReadFile(path)
	must(t, err)
	restored := writeTempSnapshot(t, append(content, bytes.Repeat(unfinished, 4096)...))

	_, err = Import(restored, ImportOptions{Members: members(9)})
	must(t, err)
	if content, err = os.ReadFile(restored); err != nil || bytes.Contains(content, unfinished) {
		t.Errorf("unused pages are left; %v", err)
	}
}

// checkReceived offers a file to a healthy member, which must not mistake the file's damage for its own.
func checkReceived(t *testing.T, path string, accepted bool) {
	t.Helper()
	m := openWithCompression(t, filepath.Join(t.TempDir(), "db"), false)
	defer closeMachine(t, m)
	reports := 0
	m.kvOptions.OnDamage = new(func(*kv.Damage) { reports++ })

	p, err := m.Prepare(path)
	if (err == nil) != accepted || reports > 0 || m.Halted() != nil {
		t.Fatalf("prepared: %v; %d reports, halted: %v", err, reports, m.Halted())
	}
	if accepted {
		if err := p.Install()(); err != nil || reports == 0 {
			t.Errorf("installed: %v; %d reports", err, reports)
		}
	}
}

// Damage that appears while a client reads ends the snapshot before its last page.
func TestCopies_damageWhileReading(t *testing.T) {
	m, path := copySource(t, true, false)
	b, err := m.Backup()
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()

	content, err := os.ReadFile(path)
	if err = errors.Join(err, b.MakePlain(noThrottle)); err != nil {
		t.Fatal(err)
	}

	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteAt([]byte("X"), int64(bytes.LastIndex(content, keyConsistentIndex)+len(keyConsistentIndex)))
	if err = errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}

	if n, err := io.Copy(io.Discard, b); !errors.Is(err, digest.ErrMismatch) || n >= b.Size() {
		t.Errorf("read %d bytes of %d: %v", n, b.Size(), err)
	}
}
