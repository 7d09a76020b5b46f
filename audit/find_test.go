package audit

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// numberedRecord is the record of a put, a second after the one before.
func numberedRecord(i int) *Record {
	r := put(fmt.Sprintf("k/%06d", i))
	r.Time = time.Unix(int64(i), 0)
	if i%2 == 1 {
		r.User = "bob"
		r.Decision = RefusedRight
	}
	r.Error = strings.Repeat("x", 300)
	return r
}

func keysOf(t *testing.T, f Found) (keys []string) {
	t.Helper()
	for _, line := range f.Lines {
		var r foundRecord
		if err := json.Unmarshal([]byte(line), &r); err != nil {
			t.Fatal(err)
		}
		keys = append(keys, string(r.Key))
	}
	return keys
}

// Records are found over rotated files, the newest first, and page by page.
func TestFind_newestFirst(t *testing.T) {
	testkit.SkipSlowUnderRace(t, "searches a large log sequentially")
	t.Parallel()

	const n = 10_000 // several MiB, rotated at 1 MiB
	l := open(t, options(filepath.Join(t.TempDir(), "audit.log"), &fakeAnchorStore{}))
	defer closeLog(t, l)
	for i := range n {
		l.Add(numberedRecord(i))
		if i%1000 == 999 {
			testkit.Until(t, "written", func() bool { return l.Stats().Waiting == 0 })
		}
	}
	testkit.Until(t, "written", func() bool { return l.Stats().Written == n+1 })

	for name, c := range map[string]struct {
		q    Query
		want []int
	}{
		"all":       {Query{Limit: 3, Method: "Put"}, []int{n - 1, n - 2, n - 3}},
		"user":      {Query{Limit: 2, User: "alice"}, []int{n - 2, n - 4}},
		"denied":    {Query{Limit: 2, Decision: RefusedRight}, []int{n - 1, n - 3}},
		"key":       {Query{Key: []byte("k/000042")}, []int{42}},
		"range":     {Query{Key: []byte("k/000042"), End: []byte("k/000044")}, []int{43, 42}},
		"time":      {Query{Since: time.Unix(50, 0), Until: time.Unix(52, 0)}, []int{51, 50}},
		"method":    {Query{Method: "Range"}, nil},
		"user gone": {Query{User: "nobody"}, nil},
		"before":    {Query{Before: 12, Limit: 2}, []int{9, 8}}, // the first record is the start
	} {
		f, err := l.Find(t.Context(), c.q)
		if err != nil {
			t.Fatal(name, err)
		}

		var want []string
		for _, i := range c.want {
			want = append(want, fmt.Sprintf("k/%06d", i))
		}
		if got := keysOf(t, f); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s: %v, want %v", name, got, want)
		}
	}

	// Page through the whole log. Next is 0 on the last page.
	seen := 0
	q := Query{Method: "Put"}
	for pages := 0; pages == 0 || q.Before > 0; pages++ {
		f, err := l.Find(t.Context(), q)
		if err != nil || pages > n/MaxFound+2 {
			t.Fatal(pages, err)
		}
		seen += len(f.Lines)
		q.Before = f.Next
	}
	if seen != n {
		t.Errorf("%d records page by page, want %d", seen, n)
	}
}

func TestFind_noFile(t *testing.T) {
	var none *Log
	if _, err := none.Find(t.Context(), Query{}); !errors.Is(err, ErrNoFile) {
		t.Error(err)
	}
	l := open(t, options("/dev/null", &fakeAnchorStore{}))
	defer closeLog(t, l)
	if _, err := l.Find(t.Context(), Query{}); !errors.Is(err, ErrNoFile) {
		t.Error(err)
	}
}

// A line truncated by a crash does not hide the following records.
func TestFind_pastTruncatedLine(t *testing.T) {
	text := "{\"seq\":4}\n{\"seq\":5,\"ti\n{\"seq\":5}\n"
	if r, at := firstRecordFrom(strings.NewReader(text), 3, int64(len(text))); r.Seq != 5 || text[at:] != "{\"seq\":5}\n" {
		t.Errorf("record %d at %d", r.Seq, at)
	}
}
