package segment

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

var (
	incarnation = strings.Repeat("ab", 16)
	epoch       = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
)

// memStore is a Store.
type memStore map[string][]byte

func (m memStore) ListFrom(_ context.Context, prefix, after string, each func(string, int64) bool) error {
	for _, name := range slices.Sorted(maps.Keys(m)) {
		if strings.HasPrefix(name, prefix) && name > after && !each(name, int64(len(m[name]))) {
			break
		}
	}
	return nil
}

func (m memStore) PutObject(_ context.Context, name string, from io.ReadSeeker, _ int64) (err error) {
	m[name], err = io.ReadAll(from)
	return err
}

func (m memStore) OpenObject(_ context.Context, name string) (io.ReadCloser, error) {
	data, ok := m[name]
	if !ok {
		return nil, fs.ErrNotExist
	}
	return io.NopCloser(bytes.NewReader(data)), nil
}

func (m memStore) DeleteObject(_ context.Context, name string) error { delete(m, name); return nil }

// history is a log in which entry N has revision N, and is written N minutes after epoch.
type history struct {
	Writer
	term uint64
	size int
}

func newHistory() *history {
	return &history{Writer: Writer{Cluster: 1, Member: 2, Incarnation: incarnation}, term: 3, size: 10}
}

func minute(n uint64) time.Time { return epoch.Add(time.Duration(n) * time.Minute) }

func (h *history) entry(index uint64) Entry {
	return Entry{Index: index, Term: h.term, Time: minute(index).Local(), Type: uint8(index % 2), Data: bytes.Repeat([]byte{byte(index)}, h.size)}
}

func (h *history) at(index uint64) Position { return Position{h.entry(index).ID(), int64(index)} }

// put stores the entries from first to last, and returns the segment's name.
func (h *history) put(t testing.TB, m memStore, first, last uint64) Name {
	var out bytes.Buffer
	s, err := h.Write(&out, h.at(first-1), h.at(last), func(yield func(Entry, error) bool) {
		for i := first; i <= last && yield(h.entry(i), nil); i++ {
		}
	})
	if parsed, ok := ParseName(s.String()); err != nil || !ok || parsed != s.Name || s.Size != int64(out.Len()) {
		t.Fatalf("wrote %+v, which is parsed as %+v: %v", s, parsed, err)
	}
	m[s.String()] = out.Bytes()
	return s.Name
}

func snapshot(m memStore, index uint64, revision int64) {
	m[backup.Name{Cluster: 1, Incarnation: incarnation, Index: index, Revision: revision, Time: minute(index)}.String()] = []byte("db")
}

func windows(t *testing.T, m memStore) []Window {
	c, err := List(t.Context(), m)
	if err != nil {
		t.Fatal(err)
	}
	return c.Windows()
}

// replay reads a window from its first base, and returns the index that it reaches.
func (h *history) replay(t *testing.T, r Reader, w Window) (uint64, error) {
	at := w.First.Index
	for e, err := range r.Entries(t.Context(), w, Position{ID{Index: at, Term: h.term}, w.First.Revision}) {
		if err != nil {
			return at, err
		}
		at++
		want := h.entry(at)
		if e.Revision != 0 {
			want.Revision = int64(at)
		}
		if !reflect.DeepEqual(e, want) {
			t.Fatalf("entry %d is %d of term %d at %v, with revision %d", at, e.Index, e.Term, e.Time, e.Revision)
		}
	}
	return at, nil
}

func newKey(t *testing.T) (file string, o backup.Options) {
	private, public, err := backup.NewKey(epoch)
	if err == nil {
		o.To, err = backup.ParseRecipients([]string{public})
	}
	file = filepath.Join(t.TempDir(), "key")
	if err := errors.Join(err, os.WriteFile(file, []byte(private), 0o600)); err != nil {
		t.Fatal(err)
	}
	return file, o
}

// Segments of several frames, of two leaders, are merged without the key while a reader has the old listing.
func TestEntries_encryptedAndMerged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key, o := newKey(t)
		m := memStore{}
		h := newHistory()
		h.To = o.To
		h.Keys = o.KeyIDs()
		h.size = frameBytes / 3

		snapshot(m, 12, 12)
		parts := []Name{h.put(t, m, 11, 20), h.put(t, m, 18, 25), h.put(t, m, 26, 26)}
		w := windows(t, m)[0]

		var out bytes.Buffer
		merged := NewSummary(parts[0])
		for _, part := range parts {
			if err := merged.Append(&out, bytes.NewReader(m[part.String()]), part); err != nil {
				t.Fatal(err)
			}
			delete(m, part.String())
		}
		m[merged.String()] = out.Bytes()

		if at, err := h.replay(t, Reader{m, key}, w); at != 26 || err != nil {
			t.Errorf("reached entry %d: %v", at, err)
		}

		wrongKey, _ := newKey(t)
		for _, file := range []string{"", wrongKey} {
			at, err := h.replay(t, Reader{m, file}, windows(t, m)[0])
			if at != 12 || !errors.Is(err, backup.ErrNoKey) || !strings.Contains(err.Error(), "age1..."+o.KeyIDs()) || !strings.HasSuffix(err.Error(), "(revision 12)") {
				t.Errorf("with key file %q, reached entry %d: %v", file, at, err)
			}
		}
	})
}

// reseal makes the checksum of a single frame correct.
func reseal(frame []byte) {
	if end := len(frame) - 4; end >= 0 {
		binary.BigEndian.PutUint32(frame[end:], crc32.Checksum(frame[:end], castagnoli))
	}
}

func TestEntries_badSegments(t *testing.T) {
	replace := func(change func(*history)) func(*testing.T, memStore, string, string) {
		return func(t *testing.T, m memStore, second, _ string) {
			h := newHistory()
			elsewhere := memStore{}
			change(h)
			name := h.put(t, elsewhere, 21, 30)
			m[second] = elsewhere[name.String()]
		}
	}

	for name, tt := range map[string]struct {
		spoil func(t *testing.T, m memStore, second, third string)
		want  string
	}{
		"missing":         {func(_ *testing.T, m memStore, s, _ string) { delete(m, s) }, "does not exist"},
		"empty":           {func(_ *testing.T, m memStore, s, _ string) { m[s] = nil }, "it is empty"},
		"truncated":       {func(_ *testing.T, m memStore, s, _ string) { m[s] = m[s][:len(m[s])-1] }, "it is truncated"},
		"changed":         {func(_ *testing.T, m memStore, s, _ string) { m[s][headerSize+9] ^= 1 }, "checksum mismatch"},
		"not a segment":   {func(_ *testing.T, m memStore, s, _ string) { m[s] = make([]byte, 999) }, "unknown format"},
		"reordered":       {func(_ *testing.T, m memStore, s, third string) { m[s], m[third] = m[third], m[s] }, "begins with entry 31, expected 21"},
		"altered header":  {func(_ *testing.T, m memStore, s, _ string) { m[s][headerSize-73]++; reseal(m[s]) }, "header of a frame was altered"},
		"foreign cluster": {replace(func(h *history) { h.Incarnation = strings.Repeat("cd", 16) }), "belongs to another cluster"},
		"foreign history": {replace(func(h *history) { h.term++ }), "belongs to another history"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := memStore{}
				h := newHistory()
				snapshot(m, 10, 10)
				h.put(t, m, 11, 20)
				second := h.put(t, m, 21, 30)
				third := h.put(t, m, 31, 40)
				w := windows(t, m)[0]

				tt.spoil(t, m, second.String(), third.String())
				at, err := h.replay(t, Reader{Store: m}, w)
				if at != 20 || err == nil || !strings.Contains(err.Error(), tt.want) || !strings.HasSuffix(err.Error(), "the last restorable point is 2030-01-01T00:20:00Z (revision 20)") {
					t.Errorf("reached entry %d: %v", at, err)
				}

				h.put(t, m, 15, 35) // another leader's
				if at, err := h.replay(t, Reader{Store: m}, w); name != "reordered" && (at != 40 || err != nil) {
					t.Errorf("with an intact alternative, reached entry %d: %v", at, err)
				}
			})
		})
	}
}

// A segment that lost whole frames has only correct checksums.
func TestVerify_truncatedBetweenFrames(t *testing.T) {
	m := memStore{}
	h := newHistory()
	h.size = frameBytes
	name := h.put(t, m, 11, 12)
	f, _ := readFrame(bytes.NewReader(m[name.String()]), new(bytes.Buffer))
	if _, err := Verify(bytes.NewReader(f.raw), name); !errors.Is(err, ErrDamaged) {
		t.Errorf("the first frame alone: %v", err)
	}
}

func TestFind(t *testing.T) {
	m := memStore{}
	h := newHistory()
	snapshot(m, 2, 2) // a weekly one
	snapshot(m, 10, 10)
	snapshot(m, 15, 15)
	h.put(t, m, 8, 20)
	snapshot(m, 42, 42)
	h.put(t, m, 41, 50)
	snapshot(m, 55, 50) // of an idle cluster

	check := func(target Target, want string) {
		t.Helper()
		w, err := Find(windows(t, m), target)
		var got string
		if err != nil {
			got = err.Error()
		} else {
			got = "base " + pointOf(w.BasesFor(target)[0]).String()
		}
		if !strings.Contains(got, want) || (err != nil && !errors.Is(err, ErrOutside)) {
			t.Errorf("%v: %s, want %s", target, got, want)
		}
	}

	check(Target{}, "base 2030-01-01T00:55:00Z")
	check(Target{Revision: 2}, "base 2030-01-01T00:02:00Z")
	check(Target{Revision: 15}, "base 2030-01-01T00:15:00Z")
	check(Target{Time: minute(15)}, "base 2030-01-01T00:10:00Z") // the next one may have later changes
	check(Target{Time: minute(20).Add(time.Second - 1)}, "base 2030-01-01T00:15:00Z")
	check(Target{Time: minute(53)}, "base 2030-01-01T00:42:00Z")

	check(Target{Time: minute(1)}, "the first restorable point is 2030-01-01T00:02:00Z (revision 2), and the last restorable point is 2030-01-01T00:55:00Z")
	check(Target{Revision: 41}, "no changes between 2030-01-01T00:20:00Z (revision 20) and 2030-01-01T00:42:00Z")
	check(Target{Revision: 41}, "point before it is 2030-01-01T00:20:00Z")
	check(Target{Time: minute(56)}, "the last restorable point is 2030-01-01T00:55:00Z (revision 50)")

	h.put(t, m, 61, 70)
	check(Target{}, "a segment before that is missing; the last restorable point is 2030-01-01T00:55:00Z")
	h.put(t, m, 51, 60)
	check(Target{Revision: 70}, "base 2030-01-01T00:55:00Z")
}

// The fuzzer changes the entries before they are compressed, the frame before it gets its checksum,
// and the name. Whatever is accepted has no gap.
func FuzzSegment(tf *testing.F) {
	f := testfuzz.New(tf, 600)
	m := memStore{}
	h := newHistory()
	name := h.put(tf, m, 11, 13)
	raw := m[name.String()]
	first, _ := readFrame(bytes.NewReader(raw), new(bytes.Buffer))

	var plain []byte
	for i := uint64(11); i <= 13; i++ {
		plain = binary.AppendVarint(append(plain, 0, 3), int64(time.Minute))
		plain = append(plain, 2, 'h', 'i')
	}
	f.Add(raw, plain, name.String())

	f.Fuzz(func(t *testing.T, data, plain []byte, text string) {
		if n, ok := ParseName(text); ok && (n.String() != text || n.First > n.Last || strings.ContainsAny(text, "/\n")) {
			t.Errorf("accepted the name as %+v", n)
		}
		if entries, err := decodeEntries(first.header, plain); err == nil && (len(entries) != 3 || entries[2].ID() != first.Last) {
			t.Errorf("accepted the entries %+v", entries)
		}
		if _, err := Verify(bytes.NewReader(data), name); (err == nil) != bytes.Equal(data, raw) {
			t.Errorf("Verify: %v", err)
		}

		data = bytes.Clone(data)
		reseal(data)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		at := uint64(10)
		r := Reader{Store: cancelOnList{memStore{name.String(): data}, cancel}}
		for e, err := range r.Entries(ctx, Window{Incarnation: incarnation, Segments: Run{{Name: name}}}, h.at(10)) {
			if err != nil {
				return
			}
			if at++; e.Index != at {
				t.Errorf("entry %d follows entry %d", e.Index, at-1)
			}
		}
		if at != 13 {
			t.Errorf("ended at entry %d without an error", at)
		}
	})
}

// cancelOnList spares the fuzzer the pauses between attempts.
type cancelOnList struct {
	memStore
	cancel func()
}

func (c cancelOnList) ListFrom(context.Context, string, string, func(string, int64) bool) error {
	c.cancel()
	return nil
}
