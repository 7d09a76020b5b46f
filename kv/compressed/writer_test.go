package compressed

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/testkit"
)

func open(t *testing.T) *bbolt.DB {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(t.TempDir(), "db"), 0o600, &bbolt.Options{NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
	return db
}

// object returns a value of about 700 bytes that has much in common with the others of its kind.
func object(kind string, n int) []byte {
	var b bytes.Buffer
	for i := range 10 {
		fmt.Fprintf(&b, `{"%sField%d":"%x","managedBy":"%s-operator"}`, kind, i*i, n*7919+i*104729, kind)
	}
	return b.Bytes()
}

// fill writes n objects of each kind in transactions of ten, and returns the frames.
func fill(t *testing.T, db *bbolt.DB, w *Writer, n int, kinds ...string) (frames [][]byte) {
	t.Helper()
	for i := range n {
		testkit.Must(t, db.Update(func(tx *bbolt.Tx) error {
			if i%10 == 0 {
				testkit.Must(t, w.Begin(tx, true))
			}
			for _, kind := range kinds {
				frame, ok := w.Append(nil, fmt.Append(nil, "/registry/", kind, "/", i), object(kind, i))
				if !ok {
					t.Fatalf("%s %d was not compressed", kind, i)
				}
				frames = append(frames, frame)
			}
			return nil
		}))
	}
	return frames
}

// Each group of keys gets a dictionary, with which its values become much smaller. All values can be
// read afterwards, also by a Reader that was opened before, and by a Writer's successor.
func TestWriter_learns(t *testing.T) {
	db := open(t)
	w := NewWriter(Limits{Value: 256, Dictionary: 8 << 10})
	r := &Reader{}
	frames := fill(t, db, w, 400, "pods", "nodes")
	frames = append(frames, fill(t, db, NewWriter(DefaultLimits), 1, "pods", "nodes")...)

	testkit.Must(t, db.View(func(tx *bbolt.Tx) error {
		dicts, err := load(tx)
		if err != nil || len(dicts) != 2 || dicts[0].group != "/registry/nodes/" || dicts[1].group != "/registry/pods/" {
			t.Errorf("dictionaries %+v, %v", dicts, err)
		}

		for i, frame := range frames {
			want := object([]string{"pods", "nodes"}[i%2], i/2%400)
			n, err := Length(frame)
			testkit.Must(t, err)
			got, err := r.Append(tx, make([]byte, 0, n), frame)
			if err != nil || !bytes.Equal(got, want) {
				t.Fatalf("value %d: %q, %v", i, got, err)
			}
		}
		return nil
	}))

	// Frames alternate between pods and nodes. 798 and 799 are the first Writer's last, and 800 is the second Writer's first.
	if before, after := len(frames[0]), len(frames[799]); after > before*4/5 {
		t.Errorf("%d bytes without a dictionary, %d with one", before, after)
	}
	if reopened, withDict := len(frames[800]), len(frames[798]); reopened > withDict*3/2 {
		t.Errorf("%d bytes with a dictionary, %d after it was opened again", withDict, reopened)
	}
}

// A transaction that is rolled back leaves no dictionary behind.
func TestWriter_rolledBack(t *testing.T) {
	db := open(t)
	w := NewWriter(Limits{Value: 256, Dictionary: 8 << 10})
	fill(t, db, w, 181, "pods") // enough samples

	stop := errors.New("stop")
	err := db.Update(func(tx *bbolt.Tx) error {
		testkit.Must(t, w.Begin(tx, true))
		if w.loaded != 1 {
			t.Error("no dictionary was made, so this test tests nothing")
		}
		return stop
	})
	if !errors.Is(err, stop) {
		t.Fatal(err)
	}

	testkit.Must(t, db.Update(func(tx *bbolt.Tx) error {
		testkit.Must(t, w.Begin(tx, false))
		frame, _ := w.Append(nil, []byte("/registry/pods/1"), object("pods", 1))
		n, _ := Length(frame)
		_, err := new(Reader).Append(tx, make([]byte, 0, n), frame)
		return err
	}))
}

// The number of dictionaries is bounded, and so is the memory for samples of many groups.
func TestWriter_bounds(t *testing.T) {
	db := open(t)
	w := NewWriter(Limits{Value: 256, Dictionary: 300})
	for i := range 3 * maxSampledGroups {
		fill(t, db, w, 20, fmt.Sprint("kind", i))
		if len(w.samples.groups) > maxSampledGroups {
			t.Fatalf("samples of %d groups", len(w.samples.groups))
		}
	}
	if w.loaded != maxDictionaries || len(w.encoders) != maxDictionaries || len(w.samples.groups) != 0 {
		t.Errorf("%d dictionaries, %d encoders, %d groups sampled", w.loaded, len(w.encoders), len(w.samples.groups))
	}
}

// Small values and those that do not shrink stay as they are.
func TestWriter_skipsUnsuitableValues(t *testing.T) {
	db := open(t)
	w := NewWriter(DefaultLimits)
	testkit.Must(t, db.Update(func(tx *bbolt.Tx) error { return w.Begin(tx, true) }))

	random := make([]byte, 10_000)
	_, _ = rand.Read(random)
	for name, value := range map[string][]byte{"small": make([]byte, 255), "random": random, "empty": nil} {
		if dst, ok := w.Append([]byte("x"), []byte("k"), value); ok || string(dst) != "x" {
			t.Errorf("%s: %d bytes became %d", name, len(value), len(dst))
		}
	}

	zeros := make([]byte, 5<<20)
	frame, ok := w.Append(nil, []byte("k"), zeros)
	if n, err := Length(frame); !ok || err != nil || n != len(zeros) {
		t.Errorf("%d zeros became %d bytes for %d, %v", len(zeros), len(frame), n, err)
	}
}

func TestGroupOf(t *testing.T) {
	for key, want := range map[string]string{
		"": "", "k": "", "/": "", "/registry/pods/default/web": "/registry/pods/", "/registry/version": "/registry/",
		"service/patroni/leader": "service/patroni/", "a/b": "a/", "//x": "//", "/a": "",
	} {
		if got := groupOf([]byte(key)); string(got) != want {
			t.Errorf("%q is in group %q, want %q", key, got, want)
		}
	}
}
