package commands

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/typed"
	"github.com/conclave-kv/conclave/cmd/conclave/settings"
	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

func testApp(t *testing.T) (out *bytes.Buffer, arranged func(...string) (cmdline.Line, error)) {
	t.Helper()
	out = new(bytes.Buffer)
	app := newApp(cmdline.Streams{In: strings.NewReader(""), Out: out, Err: out})
	return out, func(args ...string) (cmdline.Line, error) { return cmdline.Arrange(app, args) }
}

func TestArrange_order(t *testing.T) {
	_, arranged := testApp(t)
	for _, c := range []struct{ given, want string }{
		{"get foo --prefix", "conclave get --prefix=true -- foo"},
		{"--prefix get foo", "conclave get --prefix=true -- foo"},
		{"get --prefix=false foo", "conclave get --prefix=false -- foo"},
		{"put --lease 5 k v", "conclave put --lease=5 -- k v"},
		{"put k v --lease=5", "conclave put --lease=5 -- k v"},
		{"--endpoints x get k", "conclave --endpoints=x get -- k"},
		{"get k --endpoints x,y", "conclave --endpoints=x,y get -- k"},
		{"get k --endpoints x --endpoints y", "conclave --endpoints=x --endpoints=y get -- k"},
		{"put k -- -v", "conclave put -- k -v"},
		{"put -- --prev-kv --", "conclave put -- --prev-kv --"},
		{"get -", "conclave get -- -"},
		{"comp 5", "conclave compaction -- 5"}, // and not completion
		{"get help", "conclave get -- help"},
		{"get k -w json", "conclave --write-out=json get -- k"},
		{"get k -w=json", "conclave --write-out=json get -- k"},
		{"get k -wjson", "conclave --write-out=json get -- k"},
		{"get k -prefix", "conclave get --prefix=true -- k"},
		{"txn -i", "conclave txn --interactive=true --"},
		{"endpoint --cluster status -w table", "conclave --write-out=table endpoint status --cluster=true --"},
		{"endpoint status --cluster", "conclave endpoint status --cluster=true --"},
		{"compact 5", "conclave compaction -- 5"},
		{"compac 5", "conclave compaction -- 5"},
		{"member l", "conclave member list --"},
		{"get k --limit -1", "conclave get --limit=-1 -- k"},
		{"--user= get k", "conclave --user= get -- k"},
	} {
		line, err := arranged(strings.Fields(c.given)...)
		if err != nil {
			t.Errorf("%s: %v", c.given, err)
		} else if got := strings.Join(line.Argv(), " "); got != c.want {
			t.Errorf("%s: got %s, want %s", c.given, got, c.want)
		}
	}
}

// A flag after the name of a child command is probably meant for that command.
func TestArrange_flagOfOtherCommand(t *testing.T) {
	_, arranged := testApp(t)
	for commandLine, want := range map[string]string{
		"lock n sh -c true":        `unknown flag: -c for "conclave lock"; put the command to run after --, as in conclave lock NAME -- ls -l`,
		"register k v docker --rm": `unknown flag: --rm for "conclave register"; put the command to run after --, as in conclave register KEY VALUE -- ls -l`,
		"watch k --revv 5":         `unknown flag: --revv for "conclave watch"; did you mean --rev?`,
	} {
		if _, err := arranged(strings.Fields(commandLine)...); err == nil || err.Error() != want {
			t.Errorf("%s: %v", commandLine, err)
		}
	}
}

func TestArrange_serverForm(t *testing.T) {
	_, arranged := testApp(t)
	line, err := arranged("-name", "a", "--data-dir=b", "--pre-vote=false", "-client-cert-auth", "--name", "c")
	if err != nil {
		t.Fatal(err)
	}
	want := []settings.Given{
		{Name: "name", Value: "a"}, {Name: "data-dir", Value: "b"}, {Name: "pre-vote", Value: "false"},
		{Name: "client-cert-auth", Value: "true", Bare: true}, {Name: "name", Value: "c"},
	}
	if len(line.Words) != 0 || !slices.Equal(line.Flags, want) {
		t.Errorf("got %+v, want %+v", line.Flags, want)
	}
}

// The parser must know whether a flag takes a value before it knows the command, so all commands must agree on
// that. The exceptions are --prefix, as in etcdctl, and --csr: see TestArrange_twoKinds.
func TestArrange_oneKindPerFlag(t *testing.T) {
	_, arranged := testApp(t)
	line, err := arranged()
	if err != nil {
		t.Fatal(err)
	}

	kinds := map[string]bool{}
	for _, f := range line.Candidates() {
		for _, name := range f.Names() {
			flag := cmdline.Describe(f)
			if kind, seen := kinds[name]; seen && kind != flag.Boolean && name != "prefix" && name != "csr" {
				t.Errorf("--%s takes a value in one command and none in another", name)
			}
			kinds[name] = flag.Boolean
		}
	}

	for _, name := range settings.Taken() {
		flag, _ := settings.Named(name)
		if kind, seen := kinds[name]; seen && kind != flag.Boolean {
			t.Errorf("--%s takes a value in one form and none in the other", name)
		}
	}
	if !kinds["keys-only"] || kinds["endpoints"] {
		t.Error("want --keys-only to be boolean, and --endpoints to take a value")
	}
}

// Before the command name, --prefix is parsed as a boolean, as for get, and --csr takes a value, as for cert issue.
// A command for which --prefix takes a value rejects it there, instead of consuming another argument.
func TestArrange_twoKinds(t *testing.T) {
	_, arranged := testApp(t)
	for _, args := range [][]string{{"--prefix", "get", "a"}, {"get", "--prefix", "a"}, {"make-mirror", "--prefix", "p", "a"}, {"--prefix=p", "make-mirror", "a"},
		{"--csr", "f", "cert", "issue", "a"}, {"cert", "issue", "--csr", "f", "a"}, {"cert", "ca", "init", "--csr", "a"}} {
		if line, err := arranged(args...); err != nil || !slices.Equal(line.Rest, []string{"a"}) {
			t.Errorf("%q: arguments %q, %v", args, line.Rest, err)
		}
	}
	if _, err := arranged("--prefix", "make-mirror", "a"); err == nil || !strings.Contains(err.Error(), "flag needs an argument: --prefix") {
		t.Errorf("a prefix without a value: %v", err)
	}
}

func TestServerFlags_distinct(t *testing.T) {
	seen := map[string]bool{}
	for _, name := range settings.Taken() {
		if seen[name] {
			t.Errorf("--%s is listed twice", name)
		}
		seen[name] = true
	}
	if len(seen) < 120 {
		t.Errorf("%d flags; etcd 3.7 alone has 112, and 15 it ignores", len(seen))
	}
}

func TestDidYouMean_nearest(t *testing.T) {
	candidates := []string{"get", "put", "del", "txn", "endpoint", "member", "initial-cluster", "initial-cluster-token"}
	for word, want := range map[string]string{
		"gett": "get", "gte": "get", "pu": "put", "endpont": "endpoint", "emmber": "member",
		"inital-cluster": "initial-cluster", "cluster-token": "initial-cluster-token",
	} {
		if got := typed.DidYouMean(word, "", candidates); got != "; did you mean "+want+"?" {
			t.Errorf("%s: got %q, want %s", word, got, want)
		}
	}
	for _, word := range []string{"xyzzy", "q", "watch"} {
		if got := typed.DidYouMean(word, "", candidates); got != "" {
			t.Errorf("%s: got %q, want no hint", word, got)
		}
	}
}

// For any input, Arrange returns a line that urfave/cli can read or an error,
// and loses no positional argument.
func FuzzArrange(tf *testing.F) {
	f := testfuzz.New(tf, 100)
	for _, seed := range []string{"get\nfoo\n--prefix", "-w\n=", "--\n--", "-=x", "put\n-\n--lease", "---x", "endpoint\n--cluster\nhelp", "-é\nget"} {
		f.Add(seed)
	}

	f.Fuzz(func(t *testing.T, text string) {
		args := strings.Split(text, "\n")
		out := new(bytes.Buffer)
		line, err := cmdline.Arrange(newApp(cmdline.Streams{In: strings.NewReader(""), Out: out, Err: out}), args)
		if err != nil {
			if err.Error() == "" {
				t.Error("the error message is empty")
			}
			return
		}

		argv := line.Argv()
		end := slices.Index(argv, "--")
		if !slices.Equal(argv[end+1:], line.Rest) {
			t.Errorf("%q: arguments %q became %q", args, line.Rest, argv[end+1:])
		}
		for _, word := range argv[1:end] {
			isWord := slices.ContainsFunc(line.Words, func(c *cli.Command) bool { return c.Name == word })
			if !isWord && !strings.HasPrefix(word, "--") {
				t.Errorf("%q: %q stands before the arguments in %q", args, word, argv)
			}
		}
	})
}

// Errors identify typographic dashes and quotes pasted from a web page.
func TestArrange_pastedCharacters(t *testing.T) {
	for _, tt := range []struct {
		args []string
		want string
	}{
		{[]string{"–name", "m1"}, "the flag is --name"},
		{[]string{"—name=m1"}, "type two hyphens (--); the flag is --name"},
		{[]string{"--data–dir", "d"}, "the flag is --data-dir"},
		{[]string{"--name", "“my", "member”"}, `"member”" contains a curly quote`},
		{[]string{"get", "k", "––prefix"}, "the flag is --prefix"},
	} {
		if _, err := cmdline.Arrange(newApp(cmdline.Streams{}), tt.args); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%q: got %v, want %s", tt.args, err, tt.want)
		}
	}

	line, err := cmdline.Arrange(newApp(cmdline.Streams{}), []string{"put", "k", "– a word"})
	if err != nil || len(line.Rest) != 2 {
		t.Errorf("a value with a dash: %v, %v", line.Rest, err)
	}
}
