package auditsearch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/mesh"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestMatch_byEffect(t *testing.T) {
	const (
		ok   = `"decision":"allowed",`
		txn  = ok + `"rpc":"KV/Txn","succeeded":true,`
		keyB = `"key":"Yg=="`
	)
	longKey := strings.Repeat("b", 300)
	truncatedKey, err := json.Marshal([]byte(longKey[:recordedKeyBytes]))
	check(t, err)

	for _, c := range []struct{ key, fields, want string }{
		{"b", ok + `"rpc":"KV/Put",` + keyB, "yes"},
		{"bb", ok + `"rpc":"KV/Put",` + keyB, "no"},
		{"b", ok + `"rpc":"KV/Range",` + keyB, "no"},
		{"b", ok + `"rpc":"Auth/RoleGrantPermission",` + keyB, "no"},
		{"b", `"decision":"denied","rpc":"KV/Put",` + keyB, "no"},
		{"b", `"decision":"failed","code":"NotFound","rpc":"KV/Put",` + keyB, "no"},
		{"b", `"decision":"failed","code":"Unavailable","rpc":"KV/Put",` + keyB, "uncertain"},
		{"z", ok + `"rpc":"KV/DeleteRange","deleted":1,"range_end":"AA==",` + keyB, "yes"},
		{"b", ok + `"rpc":"KV/DeleteRange","deleted":0,` + keyB, "no"},
		{"b/1f", ok + `"rpc":"Lock/Lock","lease":31,` + keyB, "yes"},
		{"b", txn + `"ops":[{"op":"put","in":"then",` + keyB + `}]`, "yes"},
		{"b", txn + `"ops":[{"op":"put","in":"else",` + keyB + `}]`, "no"},
		{"b", txn + `"ops":[{"op":"compare","in":"if",` + keyB + `}]`, "no"},
		{"b", txn + `"ops":[{"op":"delete","in":"then/else",` + keyB + `}]`, "uncertain"},
		{"b", txn + `"more_ops":3`, "truncated"},
		{"b", txn + `"more_ops":3,"more_writes":0`, "no"},
		{longKey, ok + `"rpc":"KV/Put","key":` + string(truncatedKey), "truncated"},
	} {
		q := query{Kinds: []string{Put, Delete}, Keys: span{Key: []byte(c.key)}}
		if got := matchOf(t, q, c.fields); got != c.want {
			t.Errorf("%s: %s, want %s", c.fields, got, c.want)
		}
	}
}

func TestMatch_removalOfAccess(t *testing.T) {
	const ok = `"decision":"allowed",`
	key := span{Key: []byte("k")}
	bob := query{About: "bob", Kinds: Kinds}

	for _, c := range []struct {
		query        query
		fields, want string
	}{
		{bob, ok + `"rpc":"PKI/Revoke","serial":"1f","holder":"bob"`, "yes"},
		{bob, ok + `"rpc":"PKI/Revoke","serial":"1f","holder":"eve"`, "no"},
		{bob, ok + `"rpc":"PKI/Revoke","serial":"1f"`, "uncertain"},
		{bob, ok + `"rpc":"PKI/Revoke","cn":"eve"`, "no"},
		{bob, ok + `"rpc":"PKI/RevokeJoinToken"`, "uncertain"},
		{bob, ok + `"rpc":"PKI/RemoveLoginRule","name":"ci"`, "uncertain"},
		{bob, ok + `"rpc":"Auth/RoleDelete","role":"r"`, "uncertain"},
		{bob, ok + `"rpc":"Auth/RoleDelete","role":"bob"`, "yes"},
		{query{About: "bob"}, `"decision":"denied","rpc":"Auth/RoleDelete"`, "no"},
		{query{About: "bob", Kinds: []string{Put}}, ok + `"rpc":"Auth/RoleDelete"`, "no"},
		{query{Keys: key, Kinds: []string{Access}}, ok + `"rpc":"Auth/RoleDelete"`, "uncertain"},
		{query{Keys: key, Kinds: []string{Put, Delete}}, ok + `"rpc":"Auth/RoleDelete"`, "no"},
	} {
		if got := matchOf(t, c.query, c.fields); got != c.want {
			t.Errorf("%+v, %s: %s, want %s", c.query, c.fields, got, c.want)
		}
	}
}

func matchOf(t *testing.T, q query, fields string) string {
	t.Helper()
	var r record
	check(t, json.Unmarshal([]byte(`{"time":"2020-01-01T00:00:00Z",`+fields+"}"), &r))

	switch f, matches := q.match(&r); {
	case !matches:
		return "no"
	case f.truncated:
		return "truncated"
	case f.Uncertain != "":
		return "uncertain"
	}
	return "yes"
}

func TestScan_gaps(t *testing.T) {
	const (
		start  = `"event":"start","level":"writes"`
		denied = `"event":"start","level":"denied"`
		stop   = `"event":"stop"`
		put    = `"rpc":"KV/Put","decision":"allowed"`
		torn   = `"rp`
	)
	for name, c := range map[string]struct {
		lines []string
		older string // a rotated file
		since int64  // hour
		want  string
	}{
		"clean restart":      {lines: []string{start, put, stop, start, put}},
		"crash":              {lines: []string{start, put, start}, want: gapCrash},
		"earlier crash":      {lines: []string{start, put, start, put}, since: 4},
		"earlier level":      {lines: []string{denied, stop, start}, since: 2, want: gapLevel},
		"much earlier level": {lines: []string{denied, stop, start, put}, since: 4},
		"enabled later":      {lines: []string{start + `,"late":true`}, want: gapLate},
		"enabled again":      {lines: []string{start, stop, start + `,"late":true`, put}, want: gapLate},
		"dropped":            {lines: []string{start, `"event":"dropped","records":7`}, want: gapDropped},
		"damaged line":       {lines: []string{start, torn, put}, want: gapMissing},
		"lost beginning":     {lines: []string{torn, put}, want: gapMissing},
		"lost end":           {lines: []string{start, torn}, want: gapMissing},
		"compressed":         {lines: []string{torn, put}, older: "old.log.gz", want: gapCompressed},
		"earlier compressed": {lines: []string{torn, put, put}, older: "old.log.gz", since: 3},
		"unreadable":         {lines: []string{torn, put}, older: "absent.log", want: gapUnreadable},
		"old apply":          {lines: []string{start, `"rpc":"Access/Apply","decision":"allowed"`}, want: gapTruncated},
		"apply":              {lines: []string{start, `"rpc":"Access/Apply","decision":"allowed","steps_recorded":true`}},
	} {
		file := hourlyLog(t, c.lines)
		s := scanner{
			query: query{About: "bob", Kinds: Kinds, Since: c.since * 3600, Limit: 10},
			pos:   position{Seq: uint64(len(c.lines) + 1), Time: time.Now()},
		}
		s.readFiles(append([]string{file}, strings.Fields(c.older)...))
		if got := reasons(s.pos); got != c.want || !s.pos.Done {
			t.Errorf("%s: gaps %q, want %q; done: %v", name, got, c.want, s.pos.Done)
		}
	}
}

// hourlyLog returns a file whose line n was written in hour n.
func hourlyLog(t *testing.T, lines []string) string {
	t.Helper()
	var text []byte
	for i, fields := range lines {
		at := time.Unix(int64(i+1)*3600, 0).Format(time.RFC3339)
		text = fmt.Appendf(text, "{\"seq\":%d,\"time\":%q,%s}\n", i+1, at, fields)
	}
	file := filepath.Join(t.TempDir(), "audit.log")
	check(t, os.WriteFile(file, text, 0o600))
	return file
}

func reasons(p position) string {
	var list []string
	for _, g := range p.Gaps {
		list = append(list, g.Reason)
	}
	return strings.Join(list, " ")
}

// Each record is returned once and in order, although the files are rotated between the pages.
func TestMerge_pagesAcrossRotations(t *testing.T) {
	logs := make([]*audit.Log, 3)
	for i := range logs {
		log, err := audit.Open(audit.Options{
			Output: filepath.Join(t.TempDir(), "audit.log"), Rotation: logging.Rotation{MaxSize: 1}, Level: audit.Writes, Log: zerolog.Nop(),
		})
		check(t, err)
		defer func() { check(t, log.Close(t.Context())) }()
		logs[i] = log
	}

	random := rand.New(rand.NewPCG(1, 2))
	now := time.Now()
	write := func(n int) (keys []string) {
		for range n {
			now = now.Add(time.Microsecond)
			key := now.Format(timeLayout)
			logs[random.IntN(len(logs))].Add(&audit.Record{
				Time: now, Method: "KV/Put", Decision: audit.Allowed, Target: audit.Target{Key: []byte(key)}, Error: strings.Repeat("x", 500),
			})
			keys = append(keys, key)
		}
		return keys
	}
	want := write(5000)
	slices.Reverse(want)

	var got []string
	q := query{Kinds: Kinds, Limit: 500}
	sources := make([]source, len(logs))
	// The page limit only prevents an endless loop if the search makes no progress.
	for pages := 0; newestSource(sources) != nil && pages < len(want); pages++ {
		for i := range sources {
			if src := &sources[i]; !src.At.Done {
				p := scanLog(t.Context(), logs[i], q, src.At)
				src.hits = p.Hits
				src.At = p.End
			}
		}
		for _, m := range merge(sources, q.Limit) {
			got = append(got, string(m.GetChanges()[0].GetKey()))
		}
		write(1000)
	}

	if !slices.Equal(got, want) {
		t.Errorf("got %d records, want %d in order", len(got), len(want))
	}
	for _, src := range sources {
		if len(src.At.Gaps) > 0 {
			t.Errorf("false gaps: %+v", src.At.Gaps)
		}
	}
}

func TestMerge_waitsForSlowerSource(t *testing.T) {
	sources := []source{
		{At: position{Done: true}, hits: []hit{{Time: time.Unix(9, 0)}, {Time: time.Unix(1, 0), Resume: position{Offset: 7}}}},
		{At: position{Time: time.Unix(5, 0)}},
	}
	if matches := merge(sources, 10); len(matches) != 1 || sources[0].At.Offset != 7 {
		t.Errorf("matches %v, position %+v", matches, sources[0].At)
	}
}

// startingPeers simulates members that are starting, which have no handler for the search call yet.
type startingPeers struct{}

func (startingPeers) Handle(mesh.Kind, mesh.Handler) {}

func (startingPeers) Call(context.Context, uint64, mesh.Kind, []byte) ([]byte, error) {
	return nil, &mesh.CallError{Code: mesh.CodeNoHandler}
}

func TestFill_startingMember(t *testing.T) {
	src := source{ID: 2}
	New(Options{Self: 1, Peers: startingPeers{}}).fetchPage(t.Context(), query{}, &src)
	if got := reasons(src.At); got != gapOldVersion {
		t.Errorf("gaps %q", got)
	}
}

func TestSearch_invalid(t *testing.T) {
	for _, cursor := range []string{"x", "[]", `[{"ID":1},{"ID":1}]`} {
		if _, err := parseCursor([]byte(cursor)); !errors.Is(err, ErrInvalid) {
			t.Errorf("cursor %s: %v", cursor, err)
		}
	}
	if _, err := newQuery(&conclavepb.AuditSearchRequest{Kinds: []string{"puts"}}); !errors.Is(err, ErrInvalid) {
		t.Errorf("unknown kind: %v", err)
	}
}
