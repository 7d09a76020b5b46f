package transfer

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.yaml.in/yaml/v3"

	"github.com/conclave-kv/conclave/internal/base/textfile"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

type values = map[string]string

// expectError fails unless err contains want. It also fails if err leaks "hunter2", the tests' secret value.
func expectError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("got the error %v, want %q", err, want)
	}
}

func parse(format, text string) (values, error) {
	s, err := Location{Stream, format}.Read(strings.NewReader(text), Options{})
	return s.Values, err
}

// specialStrings are strings with a special meaning in a path, a shell or one of the formats.
var specialStrings = []string{
	"a", "A", "b", "/", "/", "/", ".", "..", ".git", ".GIT", ".gitkeep", "..data", "%", "%%", "%2F", stagingDir, base64Mark, "no", "1.10", "null", "~", "<<",
	" ", "\t", "\n", "\n", "\r", "\x00", "\x1b", "\x7f", "\xff", "\u0085", "\u00a0", "\u2028", "\ufeff", "\ufffd", "é", "e\u0301", "“", "😀",
	"'", `"`, `\`, `\n`, "$", "${a}", "`", "#", " #", ": ", "=", "- ", "---", "...", "|", "!", "&", "*", "{", "[", ";",
}

// randomText joins up to five pieces, and occasionally inserts an arbitrary byte.
func randomText(r *rand.Rand) (text string) {
	for range r.IntN(6) {
		if text += specialStrings[r.IntN(len(specialStrings))]; r.IntN(20) == 0 {
			text += string([]byte{byte(r.Uint32())})
		}
	}
	return text
}

func TestRoundTrip_randomKeysAndValues(t *testing.T) {
	for format, rounds := range map[string]int{directory: 20, "json": 40, "yaml": 40} {
		for seed := range uint64(rounds) {
			r := rand.New(rand.NewPCG(seed, 0))
			want := values{}
			for range 50 {
				name := randomText(r)
				if format == directory { // the file system may ignore case and normalization
					name = strings.NewReplacer("A", "a", "B", "b", "e\u0301", "é").Replace(name)
				}
				want[name] = randomText(r)
			}
			if format != directory {
				want[strings.Repeat("long", 300)] = "two\nlines\n"
			}

			parent := t.TempDir()
			l := Location{filepath.Join(parent, "out"), format}
			testkit.Must(t, l.Write(&Set{Values: want}, nil))
			got, err := l.Read(nil, Options{})
			if err != nil || !maps.Equal(got.Values, want) {
				t.Fatalf("%s, seed %d: %v\n got %q\nwant %q", format, seed, err, got.Values, want)
			}

			testkit.Must(t, filepath.Walk(parent, func(path string, info fs.FileInfo, err error) error {
				if path != parent && (!strings.HasPrefix(path, l.Path) || info.Mode().Perm()&0o077 != 0) {
					t.Errorf("%s, seed %d: created %q with mode %v", format, seed, path, info.Mode())
				}
				return err
			}))
		}
	}
}

// A shell reads the same values as an import.
func TestRoundTrip_env(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	accepted := 0
	var script, want strings.Builder
	for range 1000 {
		value := randomText(r)
		var out bytes.Buffer
		if err := (Location{Stream, "env"}).Write(&Set{Values: values{"NAME": value}}, &out); err != nil {
			representable := isText(value) && !strings.ContainsAny(value, "\r'")
			if out.Len() > 0 || representable {
				t.Errorf("%q: wrote %q: %v", value, &out, err)
			}
			continue
		}

		if got, err := parse("env", out.String()); err != nil || !maps.Equal(got, values{"NAME": value}) {
			t.Errorf("%q became %q: %v", value, got, err)
		}
		accepted++
		script.WriteString(out.String() + `printf '%s|' "$NAME"` + "\n")
		want.WriteString(value + "|")
	}

	sh := exec.CommandContext(t.Context(), "sh")
	sh.Dir = t.TempDir()
	sh.Stdin = strings.NewReader(script.String())
	if got, err := sh.Output(); err != nil || string(got) != want.String() || accepted < 500 {
		t.Errorf("the shell read other values from %d files: %v", accepted, err)
	}

	expectError(t, Location{Stream, "env"}.Write(&Set{Values: values{"db/host": "hunter2"}}, nil), "not a valid variable name")
}

func TestWrite_otherProgramsReadText(t *testing.T) {
	want := values{"no": "no", "version": "1.10", "empty": "", "null": "~", "<<": "<a>", "db/host": "db1", "text": "a\n  b\n"}
	for format, unmarshal := range map[string]func([]byte, any) error{"json": json.Unmarshal, "yaml": yaml.Unmarshal} {
		var out bytes.Buffer
		var got map[string]any
		testkit.Must(t, Location{Stream, format}.Write(&Set{Values: want}, &out))
		testkit.Must(t, unmarshal(out.Bytes(), &got))
		if !maps.EqualFunc(got, want, func(a any, b string) bool { return a == b }) || strings.Contains(out.String(), " no") {
			t.Errorf("%s reads as %v", &out, got)
		}
	}
}

var documents = []struct {
	format, text string
	want         values
	err          string
}{
	{format: "json", text: `{"v": 1.10, "db": {"on": true, "x": null}, "s": "\ud83d\ude00\/", "b": "$base64:/wA="}`, want: values{"v": "1.10", "db/on": "true", "db/x": "null", "s": "😀/", "b": "\xff\x00"}},
	{format: "json", text: `{"a": "1", "a": "2"}`, err: `duplicate key "a"`},
	{format: "json", text: `{"a/b": "1", "a": {"b": "2"}}`, err: `duplicate key "a/b"`},
	{format: "json", text: `{"a": [1.10, "\u00e9 <", {"z": 1e3, "b": []}], "e": [], "m": {}}`, want: values{"a": `[1.10,"\u00e9 <",{"z":1e3,"b":[]}]`, "e": "[]"}},
	{format: "json", text: "{\"a\": [{\n\"b\": 1,\nhunter2}\n]}\n", err: "line 3: invalid JSON"},
	{format: "json", text: "{\n\"a\": 1,}\n\n", err: "line 2: invalid JSON"}, // Go 1.26 blames the brace, and Go 1.27 the comma
	{format: "json", text: "{\"a\": 1,\n\n// hunter2\n}\n", err: "line 3: invalid JSON"},
	{format: "json", text: "{\"a\":\nhunter2\n}\n", err: "line 2: invalid JSON"},
	{format: "json", text: "{\"a\": 1\n\"b\": 2\n}\n", err: "line 2: invalid JSON"},
	{format: "json", text: "{\"a\": 1,,\n\"b\": 2\n}\n", err: "line 1: invalid JSON"},
	{format: "json", text: "{\"a\": [1,\n{\n\"b\": hunter2}\n]}\n", err: "line 3: invalid JSON"},
	{format: "json", text: `{"header": {"cluster_id": 1, "member_id": 2}, "title": "x"}`, want: values{"header/cluster_id": "1", "header/member_id": "2", "title": "x"}},
	{format: "json", text: `{"header/cluster_id": "1", "header/member_id": "2"}`, want: values{"header/cluster_id": "1", "header/member_id": "2"}},
	{format: "json", text: `{"kvs": [{"key": "YQ=="}]}`, want: values{"kvs": `[{"key":"YQ=="}]`}},
	{format: "json", text: etcdSample, want: values{"a": "\xff\x00", "b": ""}},
	{format: "json", text: `{` + header + `}`, err: "no keys"},
	{format: "json", text: `{` + header + `,"count":3}`, err: "no keys"},
	{format: "json", text: `{` + header + `,"kvs":[{"key":"YQ==","mod_revision":2}],"count":1}`, err: "--keys-only"},
	{format: "json", text: `{"kvs":[{"key":"YQ==","mod_revision":2,"value":"hunter2"}]}`, err: "entry 1 of the etcdctl dump"},
	{format: "yaml", text: etcdSample, err: "--format json"},
	{format: "json", text: consulSample, want: values{"app/": "", "app/host": "db1"}},
	{format: "json", text: `[{"key": "a", "flags": 0}]`, err: "item 1 needs"},
	{format: "json", text: `[{"key": "YQ==", "mod_revision": 2, "value": "YQ=="}]`, err: "item 1 needs"},
	{format: "json", text: `[]`, err: "no keys"},
	{format: "json", text: `{"a": "$base64:hunter2!"}`, err: "base64"},
	{format: "json", text: "{\"a\": 1,\n\"b\": \"hunter2", err: "line 2: invalid JSON"},
	{format: "json", text: `{"a": 1} {"b": 2}`, err: "invalid JSON"},
	{format: "json", text: `["hunter2"]`, err: "not a map"},
	{format: "json", text: "{\"a\": \"\xe9\"}", err: "not valid UTF-8"},
	{format: "json", text: strings.Repeat(`{"a":`, 600) + "1" + strings.Repeat("}", 600), err: "very deep"},
	{format: "json", text: `{"a": "\ud83d\ude00", "b": "\\ud83d", "c": "\ufffd\u00e9"}`, want: values{"a": "😀", "b": `\ud83d`, "c": "\ufffdé"}},
	{format: "json", text: `{"a": "` + strings.Repeat(`x\uD83D\uDE00`, 5000) + `"}`, want: values{"a": strings.Repeat("x😀", 5000)}},
	{format: "json", text: "{\n" + `"a": "\ud83d"}`, err: `line 2: \ud83d is half of a surrogate pair`},
	{format: "json", text: `{"\ude00\ud83d": 1}`, err: "half of a surrogate pair"},
	{format: "json", text: `{"a": "\\\ud83d\u0041"}`, err: "half of a surrogate pair"},
	{format: "json", text: `[{"key": "\ud83d", "flags": 0, "value": ""}]`, err: "half of a surrogate pair"},
	{format: "json", text: `{` + header + `,"deleted":1,"prev_kvs":[{"key":"YQ==","mod_revision":2}]}`, err: "no keys"},
	{format: "json", text: "\xff\xfe{\x00\"\x00\x3d\xd8\"\x00:\x001\x00}\x00", err: "not valid UTF-16"},
	{format: "json", text: `{}`, err: "no keys"},
	{format: "json", err: "invalid JSON"},
	{format: "yaml", text: "---\nno: no\n1.10: 1.10\nz: 007\nt: 2001-01-01\ne:\nn: ~\n---\n", want: values{"no": "no", "1.10": "1.10", "z": "007", "t": "2001-01-01", "e": "", "n": "~"}},
	{format: "yaml", text: "db:\n  host: &h x\nb: *h\nc: |\n  1 \n  2\nd: !!binary /wA=", want: values{"db/host": "x", "b": "x", "c": "1 \n2\n", "d": "\xff\x00"}},
	{format: "yaml", text: "a: 1\na: 2\n", err: `duplicate key "a"`},
	{format: "yaml", text: "a: 1\n---\nb: 2\n", err: "line 2: a second YAML document"},
	{format: "yaml", text: "  a: 1\nb: 2\n", err: "yaml: "},
	{format: "yaml", text: "a: [1.10, '1', 007, no, true, null, ~, !!str 2, <&>, !!binary /wA=]", want: values{"a": `[1.10,"1","007","no",true,null,"~","2","<&>","$base64:/wA="]`}},
	{format: "yaml", text: "m: &m {x: 1}\nl: &l\n- z:\n  <<: *m\n- []\nk: *l\nn: *m", want: values{"m/x": "1", "n/x": "1", "l": `[{"z":null,"x":1},[]]`, "k": `[{"z":null,"x":1},[]]`}},
	{format: "yaml", text: "m: {own: 1}\n<<: [{x: 1, m: {hidden: 1}}, {x: 2, y: 2, <<: {z: 3}}]", want: values{"m/own": "1", "x": "1", "y": "2", "z": "3"}},
	{format: "yaml", text: "<<: {x: 1, y: 1}\n<<: {x: 2}", want: values{"x": "2", "y": "1"}},
	{format: "yaml", text: "<<: text\na: {'<<': {x: 1}}", want: values{"<<": "text", "a/<</x": "1"}},
	{format: "yaml", text: "<<: [hunter2]", err: "takes a map"},
	{format: "yaml", text: "a: &a {x: *a}\n", err: "contains itself"},
	{format: "yaml", text: "a: &a [*a]\n", err: "contains itself"},
	{format: "yaml", text: "a: &a {<<: *a}\n", err: "contains itself"},
	{format: "yaml", text: "a: [{x: 1, x: 2}]", err: `duplicate key "x"`},
	{format: "yaml", text: "a: !reference [hunter2]", err: "tags are not supported"},
	{format: "yaml", text: "a: &hunter2\n", err: "only an anchor"},
	{format: "yaml", text: "a: !hunter2\n", err: "tags are not supported"},
	{format: "yaml", text: "- hosts: all", err: "conclave put"},
	{format: "json", text: `[{"hosts": "all"}]`, err: "conclave put"},
	{format: "yaml", text: "a:\n- !!python/name:hunter2", err: "tags are not supported"},
	{format: "yaml", text: "a: {b: , c: 1}", err: `an empty value as ""`},
	{format: "yaml", text: "# c\r\n%YAML 1.2\r\n---\r\na: 1", want: values{"a": "1"}},
	{format: "yaml", text: "%YAML 1.2\n---\n...\n%YAML 1.2\n---\na: 'x\n%YAML 1.2'", want: values{"a": "x %YAML 1.2"}},
	{format: "yaml", text: "a: {x: 1}\na: {y: [False, ~]}", want: values{"a/x": "1", "a/y": `["False","~"]`}},
	{format: "yaml", text: "a:hunter2\n", err: "not a map"},
	{format: "yaml", text: "a: {b:hunter2}\n", err: "line 1: expected KEY: VALUE"},
	{format: "yaml", text: "# nothing\n", err: "no keys"},
	{
		format: "env", text: "# c\nexport A=1\n B = x y # c\nC=#fff\nD= # c\nE='${A}\\n\n' # c\nF=\"a\\n\\\"\\d\"\ng.h=a=b#c",
		want: values{"A": "1", "B": "x y", "C": "#fff", "D": "", "E": "${A}\\n\n", "F": "a\n\"\\d", "g.h": "a=b#c"},
	},
	{format: "env", text: "A='\n'\nA=2\n", err: `line 3: duplicate key "A"`},
	{format: "env", text: "A=1\nB=\"hunter2\n", err: "line 2: expected NAME=VALUE"},
	{format: "env", text: "A='a'hunter2\n", err: "line 1: expected"},
	{format: "env", text: "hunter2\n", err: "line 1: expected"},
	{format: "env", text: "\n# nothing\n", err: "no keys"},
}

func TestRead_documents(t *testing.T) {
	for _, d := range documents {
		t.Run(d.format, func(t *testing.T) {
			if got, err := parse(d.format, d.text); d.err != "" {
				expectError(t, err, d.err)
			} else if err != nil || !maps.Equal(got, d.want) {
				t.Errorf("%q: got %q, %v", d.text, got, err)
			}
		})
	}
}

// Any input that can be read survives a round trip through JSON and YAML.
func FuzzRead(tf *testing.F) {
	f := testfuzz.New(tf, 1000)
	for _, d := range documents {
		f.Add(d.text)
	}

	f.Fuzz(func(t *testing.T, text string) {
		for from := range formats {
			want, err := parse(from, text)
			if err != nil {
				continue
			}
			if from == "json" && !json.Valid([]byte(textfile.Unchecked([]byte(text)))) {
				t.Errorf("accepted invalid JSON as %q", want)
			}

			for _, to := range []string{"json", "yaml"} {
				var out bytes.Buffer
				testkit.Must(t, Location{Stream, to}.Write(&Set{Values: want}, &out))
				if got, err := parse(to, out.String()); err != nil || !maps.Equal(got, want) {
					t.Errorf("%q became %q in %s: %v", want, got, to, err)
				}
			}
		}
	})
}

// tree creates files from words such as a/b=value, link>target and fifo, and enters their directory.
func tree(t *testing.T, words string) {
	t.Helper()
	t.Chdir(t.TempDir())
	for word := range strings.FieldsSeq(words) {
		testkit.Must(t, os.MkdirAll(filepath.Dir(strings.Split(word, ">")[0]), 0o700))
		if name, value, ok := strings.Cut(word, "="); ok {
			testkit.Must(t, os.WriteFile(name, []byte(value), 0o600))
		} else if name, target, ok := strings.Cut(word, ">"); ok {
			testkit.Must(t, os.Symlink(target, name))
		} else {
			testkit.Must(t, syscall.Mkfifo(word, 0o600))
		}
	}
}

func TestRead_directories(t *testing.T) {
	for words, want := range map[string]values{
		"d/a=1 d/.git/config=x d/m/.git=x d/.b=2 d/..c=3 d/%41=4":                   {"a": "1", ".b": "2", "..c": "3", "%41": "4"},
		"real/s/a=1 real/b>s/a real/t>s real/s/c>../b d>real":                       {"s/a": "1", "s/c": "1", "b": "1", "t/a": "1", "t/c": "1"},
		"d/..2026/a=1 d/..2026/s/b=2 d/..data>..2026 d/a>..data/a d/s>..data/s x=3": {"a": "1", "s/b": "2"},
	} {
		tree(t, words)
		if got, err := (Location{"d", directory}).Read(nil, Options{}); err != nil || !maps.Equal(got.Values, want) {
			t.Errorf("%s: got %q, %v", words, got.Values, err)
		}
	}

	for words, want := range map[string]string{
		"d/a=1 secret=x d/b>../secret":        "leads out of the directory",
		"d/a=1 d2/x=x d/b>../d2":              "leads out of the directory",
		"d/a=1 d/.git/config=x d/b>.git":      "into .git",
		"d/a=1 d/b>missing":                   "no such file",
		"d/a=1 d/b>.":                         "within a linked directory",
		"d/a/x>../b d/b/y>../a":               "within a linked directory",
		"d/a=1 d/fifo":                        "a pipe",
		"d/a=1 d/%%a=2":                       "duplicate key",
		"d/a=1 d/%%%incomplete-export/rest=2": "interrupted export",
		"d/.gitkeep= d/.gitignore=x":          "no keys",
		"d/.git/config=x":                     "no keys",
		"d=text":                              "set --format",
		"other=1":                             "no such file",
	} {
		tree(t, words)
		_, err := Location{"d", directory}.Read(nil, Options{})
		expectError(t, err, want)
	}

	tree(t, "d/a=1 d/large=")
	testkit.Must(t, os.Truncate("d/large", maxSize+1))
	_, err := Location{"d", directory}.Read(nil, Options{})
	expectError(t, err, "exceeds 256 MiB")
}

func TestWrite_replacesNothing(t *testing.T) {
	tree(t, "used/old=1 linked/a>../old.json old.json=1 link.json>missing dangling>missing repo/.git/config=1")
	list := func() (paths string) {
		testkit.Must(t, filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
			paths += path + " "
			return err
		}))
		return paths
	}

	before := list()
	set := &Set{Values: values{"a": "new", strings.Repeat("x", 256): ""}}
	for path, want := range map[string]string{
		"used": "not empty", "linked": "not empty", "old.json": "already exists", "link.json": "already exists", "dangling": "exists",
		"used/old": "not a directory", "new": "name too long", "repo": "name too long",
	} {
		expectError(t, Location{path, formatOf(path)}.Write(set, nil), want)
	}
	if after := list(); after != before {
		t.Errorf("the files were %s, and are %s", before, after)
	}

	testkit.Must(t, Location{"repo", directory}.Write(&Set{Values: values{"a": "", "a/": "", "../x": "", ".git/config": ""}}, nil))
	t.Chdir("repo")
	if got, want := list(), ". %%.. %%../x %%.git %%.git/config %%a% .git .git/config a a/%% "; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// An existing name is refused: on a case-insensitive file system, the keys A and a would otherwise share a file.
func TestCreateFile_refusesTakenNames(t *testing.T) {
	tree(t, "dir/x=1 file=1")
	for _, name := range []string{"dir/y", "file"} {
		if err := createFile(".", name, "", false, map[string]bool{}); !errors.Is(err, fs.ErrExist) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestCollect_failsWithItsScan(t *testing.T) {
	scan := (&Set{Values: values{"a": "1"}}).Scan("p/")
	lost := errors.New("connection lost")
	_, err := Collect("p/", func() (*mvccpb.KeyValue, error) {
		if kv, _ := scan(); kv != nil {
			return kv, nil
		}
		return nil, lost
	}, Options{})
	if !errors.Is(err, lost) {
		t.Errorf("got %v", err)
	}
}

func TestLocate_formatByName(t *testing.T) {
	tree(t, "venv/.env/x=1")
	for path, want := range (values{
		"-": "json", "a.JSON": "json", "a.yml": "yaml", "a.yaml": "yaml", ".env": "env", "x/.env.local": "env", "prod.env": "env",
		"conf.d": directory, "a.json/": directory, "venv/.env": directory,
	}) {
		if l, err := Locate(path, ""); err != nil || l.Format != want {
			t.Errorf("%s: got %s, %v", path, l.Format, err)
		}
	}
}
