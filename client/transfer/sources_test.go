package transfer

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

const (
	header       = `"header":{"cluster_id":14841639068965178418,"member_id":10276657743932975437,"revision":3,"raft_term":2}`
	kvs          = `"kvs":[{"key":"YQ==","create_revision":2,"mod_revision":2,"version":1,"value":"/wA="},{"key":"Yg==","mod_revision":3}]`
	etcdSample   = `{` + header + `,` + kvs + `,"count":2}`
	consulSample = `[{"key": "app/", "flags": 0, "value": ""}, {"key": "app/host", "flags": 7, "value": "ZGIx"}]`
)

func readJSON(t *testing.T, text string, opts Options) *Set {
	t.Helper()
	s, err := Location{Stream, "json"}.Read(strings.NewReader(text), opts)
	testkit.Must(t, err)
	return s
}

func TestDump_cutOffAnywhere(t *testing.T) {
	for _, dump := range []string{etcdSample, consulSample} {
		for end := range len(dump) {
			_, err := parse("json", dump[:end])
			expectError(t, err, "truncated")
		}
	}
}

func TestDump_partial(t *testing.T) {
	for fields, want := range map[string]bool{`"count":2,`: false, `"count":"2",`: false, `"count":3,`: true, `"count":2,"more":true,`: true, ``: true} {
		if got := readJSON(t, `{`+fields+header+`,`+kvs+`}`, Options{}).Partial; got != want {
			t.Errorf("%s: got %v", fields, got)
		}
	}
}

func TestDump_omitsLeasedKeys(t *testing.T) {
	const key = "job/694d77aa9e38260f"
	for lease, want := range map[string]struct{ locks, leased int }{
		`7587852521871779343`:   {locks: 1},
		`"7587852521871779343"`: {locks: 1},
		`7587852521871780000`:   {locks: 1}, // rounded
		`7.58785252187178e+18`:  {locks: 1},
		`7587852521871779343.0`: {locks: 1},
		`7587852521871779344`:   {leased: 1},
		`0`:                     {},
	} {
		dump := fmt.Sprintf(`{"kvs":[{"key":"YQ==","mod_revision":2,"value":"YQ=="},{"key":%q,"lease":%s}]}`, base64.StdEncoding.EncodeToString([]byte(key)), lease)
		if s := readJSON(t, dump, Options{}); s.Locks != want.locks || s.Leased != want.leased || len(s.Values) != 2-want.locks-want.leased {
			t.Errorf("lease %s: got %+v", lease, s)
		}

		if s := readJSON(t, dump, Options{Locks: true}); len(s.Values) != 2-want.leased {
			t.Errorf("lease %s, with locks: got %+v", lease, s)
		}
		if s := readJSON(t, dump, Options{Leased: true}); len(s.Values) != 2-want.locks {
			t.Errorf("lease %s, with other leased keys: got %+v", lease, s)
		}
	}
}

func TestFullKeys_replacement(t *testing.T) {
	for _, c := range []struct{ source, prefix, deleted, doubled, root string }{
		{`{"/app/host": 1, "other": 1}`, "/", "/app/host", "//app/host", ""},
		{`{"/app/host": 1}`, "/app/", "/app/host", "/app//app/host", ""},
		{`{"/host": 1}`, "/app/", "/app/host", "/app//host", ""},
		{`{"app/host": 1}`, "app/", "app/host", "app/app/host", ""},
		{consulSample, "/app/", "/app/host", "/app/app/host", "/"},
		{consulSample, "/", "/old", "", "/"},
		{`{"/health": 1}`, "/routes/", "/routes//old", "", ""},
		{`{"app/host": 1, "db/host": 1}`, "app/", "app/host", "", ""},
		{`{"app": {"host": 1}}`, "/app/", "/app/host", "", ""},
	} {
		full := readJSON(t, c.source, Options{}).FullKeys(c.prefix)
		if doubled, _ := full.Replacement(c.deleted); doubled != c.doubled || full.Root != c.root {
			t.Errorf("%+v: got %q and the root %q", c, doubled, full.Root)
		}
	}
}

func TestYAML_boundsAliases(t *testing.T) {
	testkit.SkipIfShort(t, "visits millions of nodes in one goroutine")
	for _, level := range []string{"[*P, *P]", "{first: *P, second: *P}", "{<<: [*P, *P]}"} {
		text := "a0: &a0 {}\n"
		// Each level refers twice to the previous one (P), so the expanded document doubles 22 times.
		for i := range 22 {
			text += fmt.Sprintf("a%d: &a%[1]d %s\n", i+1, strings.ReplaceAll(level, "P", fmt.Sprint("a", i)))
		}
		_, err := parse("yaml", text)
		expectError(t, err, "expand to too much data")
	}
}

func TestYAML_reportsDroppedTags(t *testing.T) {
	const text = "a: !!python/name:x\nb: !!str 1\nc: !Thing {d: 2001-01-01}\n!!python/str e: 1.5\nf: ~"
	s, err := Location{Stream, "yaml"}.Read(strings.NewReader(text), Options{})
	testkit.Must(t, err)
	if !maps.Equal(s.Values, values{"a": "", "b": "1", "c/d": "2001-01-01", "e": "1.5", "f": "~"}) {
		t.Errorf("got the values %q", s.Values)
	}
	if got := slices.Sorted(maps.Keys(s.DroppedTags)); !slices.Equal(got, []int{1, 3, 4}) {
		t.Errorf("got the lines %v", got)
	}
}

// Whatever a YAML list contains, its value is valid JSON.
func FuzzYAMLList(tf *testing.F) {
	f := testfuzz.New(tf, 1000)
	f.Add(`[1.10, -0, 1e9, .5, 0x1f, "a\tb", 'c', ~, !!int 1, !!binary /wA=]`)
	f.Add("a: &a {x: 1}\n  <<: *a\n  b:\n- |\n  text\n- *a")
	f.Fuzz(func(t *testing.T, items string) {
		if got, err := parse("yaml", "list:\n- "+items); err == nil && !json.Valid([]byte(got["list"])) {
			t.Errorf("got %q", got)
		}
	})
}

func TestJSON_charactersAcrossReads(t *testing.T) {
	want := values{"a": strings.Repeat("é€😀\ufffd.", 2000)}
	s, err := Location{Stream, "json"}.Read(iotest.OneByteReader(strings.NewReader(`{"a":"`+want["a"]+`"}`)), Options{})
	if err != nil || !maps.Equal(s.Values, want) {
		t.Errorf("the value has changed: %v", err)
	}
}

// largestWrite is a writer that discards its input and records the size of the largest write.
type largestWrite int

func (l *largestWrite) Write(p []byte) (int, error) {
	*l = max(*l, largestWrite(len(p)))
	return len(p), nil
}

func TestJSON_streams(t *testing.T) {
	set := newSet(Options{})
	for i := range 200 {
		set.Values[fmt.Sprint(i)] = strings.Repeat("x", 10000)
	}

	var file bytes.Buffer
	var largest largestWrite
	testkit.Must(t, Location{Stream, "json"}.Write(set, io.MultiWriter(&file, &largest)))
	text := file.String()
	if int(largest) > len(text)/10 {
		t.Errorf("wrote %d of %d bytes at once", largest, len(text))
	}

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	readJSON(t, text, Options{})
	runtime.ReadMemStats(&after)
	if allocated := int(after.TotalAlloc - before.TotalAlloc); allocated > 2*len(text) {
		t.Errorf("reading %d bytes allocated %d", len(text), allocated)
	}
}

func TestIgnored_asksGit(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		testkit.SkipHost(t, "needs git")
	}
	tree(t, ".gitignore=.* .outside=1 d/a=1 d/s/.env=1 d/.gitkeep= d/.tracked=1 d/nested/.gitignore=key d/nested/key=1 d/nested/b=1")
	testkit.Must(t, exec.CommandContext(t.Context(), "sh", "-c", "git init && git add -f d/.tracked && git init d/nested").Run())
	t.Setenv("GIT_DIR", "../.git") // as in a hook

	l := Location{"d", directory}
	if got, err := l.Ignored(t.Context()); err != nil || !slices.Equal(got, []string{"nested/key", "s/.env"}) {
		t.Errorf("got %q, %v", got, err)
	}

	t.Setenv("PATH", "")
	_, err := l.Ignored(t.Context())
	expectError(t, err, "not found")
}

// The documented commands stage the keys that have changed, but no ignored file, and keep Git's own files.
func TestDocs_copyKeysIntoGit(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		testkit.SkipHost(t, "needs git")
	}
	recipe := testkit.ReadPage(t, "../../docs/import-export.md").BlockWith("git rm")
	tree(t, "config/.gitignore=*.key config/.gitattributes= config/.gitmodules= config/db/.gitkeep= config/.gitlab-ci.yml=1 config/tls.key=2 config/host=3")
	s, err := Location{"config", directory}.Read(nil, Options{})
	testkit.Must(t, err)

	s.Values["host"] = "changed"
	s.Values["port"] = "new"
	delete(s.Values, ".gitlab-ci.yml")
	export := t.TempDir()
	testkit.Must(t, Location{export, directory}.Write(s, nil))

	const setup = `conclave() { cp -R "$EXPORT/." "$3"; }
git init -q && git add . && git -c user.name=test -c user.email=test@example.com commit -qm first
`
	sh := exec.CommandContext(t.Context(), "sh", "-c", setup+recipe+"git status --porcelain --ignored")
	sh.Env = []string{"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1", "TMPDIR=" + t.TempDir(), "EXPORT=" + export}
	sh.Stderr = t.Output()
	const want = "D  config/.gitlab-ci.yml\nM  config/host\nA  config/port\n!! config/tls.key\n"
	if got, err := sh.Output(); err != nil || string(got) != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}
