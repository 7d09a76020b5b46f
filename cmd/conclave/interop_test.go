//go:build interop

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

var realTool = testproc.Tool

// startEtcd runs a one-member etcd. Two of them with the same advertised URLs
// have the same ids, so that the same requests get the same answers, byte for
// byte. It returns the client endpoint.
func startEtcd(t *testing.T, advertise string) string {
	t.Helper()
	return startWithFixedIDs(t, realTool(t, "etcd"), advertise, "--log-level", "error")
}

// awaitVersions waits until a new member has stored its cluster version, which is the last entry that etcd adds
// automatically, and its storage version. If etcd's first commit is late, it reports storage 3.5.0 for four seconds.
func awaitVersions(t *testing.T, url string) {
	t.Helper()
	testkit.UntilNoError(t, time.Minute, "the cluster and storage versions", func() error {
		resp, err := http.Get(url)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if body, _ := io.ReadAll(resp.Body); !bytes.Contains(body, []byte(`"etcdcluster":"3.7.0","storage":"3.7.0"`)) {
			return fmt.Errorf("%s returns %s", url, body)
		}
		return nil
	})
}

func freePort(t *testing.T) string {
	t.Helper()
	return testkit.Ports(t, 1)[0]
}

// outcome is the part of one call that a user sees.
type outcome struct {
	stdout string
	errors string // the lines of stderr that begin with "Error"
	code   int
}

var (
	tookPattern  = regexp.MustCompile(`[0-9.]+(ns|µs|ms|s)\b`)
	fillPattern  = regexp.MustCompile(`─+| +`)
	errorPattern = regexp.MustCompile(`(?m)^(Error|.* is unhealthy|Failed to).*$`)
	// causePattern is the cause that conclave adds to what etcdctl says.
	causePattern = regexp.MustCompile(`: cannot connect to .*? or correct --endpoints|: member [0-9a-f]+ has not started; .*? promote it|: the range end .*|: the transaction is incomplete.*|; (write|use) .*`)
)

// call runs a client program against an endpoint. Durations in the output are
// replaced, since no two calls take the same time.
func call(t *testing.T, program, endpoint, stdin string, args ...string) outcome {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = childEnv("HOME="+t.TempDir(), "ETCDCTL_ENDPOINTS="+endpoint)
	cmd.Stdin = strings.NewReader(stdin)
	var stdout, stderr bytes.Buffer
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr

	err := cmd.Run()
	if _, isExit := errors.AsType[*exec.ExitError](err); err != nil && !isExit {
		t.Fatalf("%s %q: %v", program, args, err)
	}
	return normalizeOutcome(stdout.String(), stderr.String(), cmd.ProcessState.ExitCode())
}

// callInProcess is like call, but runs conclave in this process, which is much faster.
func callInProcess(endpoint, stdin string, args ...string) outcome {
	var stdout, stderr bytes.Buffer
	name := cmdline.Conclave
	if ownJSONPattern.MatchString(strings.Join(args, " ")) {
		name = cmdline.Etcdctl
	}
	code := runAs(name, append([]string{"--endpoints", endpoint}, args...), cmdline.Streams{In: strings.NewReader(stdin), Out: &stdout, Err: &stderr})
	if code == exit.BadArgs && rewordedPattern.MatchString(stderr.String()) {
		stderr.Reset()
		code = runAs(cmdline.Etcdctl, append([]string{"--endpoints", endpoint}, args...), cmdline.Streams{In: strings.NewReader(stdin), Out: &stdout, Err: &stderr})
	}
	return normalizeOutcome(stdout.String(), stderr.String(), code)
}

// ownJSONPattern matches the commands that print etcdctl's text with -w json only under that name.
var ownJSONPattern = regexp.MustCompile(`(^| )(auth (enable|disable)|compaction|defrag|snapshot save|txn -i|user get \S+ --detail).* -w json`)

// rewordedPattern matches the errors for which the binary behaves like etcdctl only under that name.
var rewordedPattern = regexp.MustCompile(`is not a valid number|bad TTL|no member has the name|the prefix is empty`)

// normalizeOutcome returns an outcome without the parts that vary between calls.
func normalizeOutcome(stdout, stderr string, code int) outcome {
	out := tookPattern.ReplaceAllString(causePattern.ReplaceAllString(stdout, ""), "TOOK")
	if out != stdout && strings.Contains(out, "─") {
		// The width of a table's column followed the duration.
		out = fillPattern.ReplaceAllString(out, "·")
	}
	return outcome{
		stdout: out,
		errors: strings.Join(errorPattern.FindAllString(tookPattern.ReplaceAllString(causePattern.ReplaceAllString(stderr, ""), "TOOK"), -1), "\n"),
		code:   code,
	}
}

// step is one call both programs make.
type step struct {
	stdin string
	args  []string
}

func words(line string) []string { return strings.Fields(line) }

var formats = []string{"simple", "json", "fields", "table", "protobuf"}

// writeSteps is a session of requests in the order given; the later ones see what
// the earlier ones did.
func writeSteps() []step {
	var steps []step
	add := func(stdin string, args ...string) { steps = append(steps, step{stdin, args}) }
	add("", "put", "a", "1")
	add("", "put", "b", "--", "-2")
	add("from stdin\n", "put", "c")
	add("", "put", "bin", "\x01é\n")
	add("", "put", "a", "--ignore-value")

	for _, f := range formats {
		for _, hex := range []string{"--hex=false", "--hex"} {
			add("", "put", "a", "x"+f, "--prev-kv", "-w", f, hex)
			add("", "get", "a", "-w", f, hex)
			add("", "get", "", "--prefix", "-w="+f, hex)
			add("", "get", "", "--prefix", "--stream", "--limit=2", "-w="+f, hex)
			add("", "get", "none", "-w"+f, hex)
			add("", "get", "", "--from-key", "--keys-only", "-w", f, hex)
			add("value(\"a\") = \"x"+f+"\"\nmod(\"b\") > \"0\"\n\nget a\nput d 'single quoted'\ndel c --prev-kv\n\n\n", "txn", "-w", f, hex)
			add("c(\"a\") > \"1000\"\n\n\nget \"\" --prefix\nput \"a b\" \"c\\nd\"\n\n", "txn", "-w", f, hex)
			add("\n\n\n", "txn", "-i", "-w", f, hex)
			add("", "del", "d", "--prev-kv", "-w", f, hex)
			add("", "del", "none", "-w", f, hex)
		}
	}

	for _, line := range []string{
		"get a b", "get a c --print-value-only", "get a --print-value-only -w json", "get a --count-only",
		"get a --count-only -w fields", "get --prefix a --limit 1 -w json", "get --order=DESCEND --sort-by=MODIFY --from-key a",
		"get a --order SIDEWAYS", "get a --sort-by SIZE", "get a --consistency q", "get a --consistency s", "get a --rev 2 -w json",
		"get a --rev 9999", "get a --min-mod-rev 1 --max-mod-rev 5", "get a --prefix --from-key", "get a b --prefix",
		"get a --keys-only --count-only", "get", "get --stream --prefix a", "get a --hex=true",
		"del b c --range", "del a b --prefix", "del a --prefix --from-key", "del", "put", "put a b --lease zz", "put a b --lease 77",
		"put a --ignore-value b", "put none --ignore-value", "put a b --ignore-lease", "compaction", "compaction 999",
		"compaction 3", "compaction 3", "compact 4 --physical", "get a --rev 2", "txn extra", "alarm list extra",
	} {
		add("", words(line)...)
	}

	for _, text := range []string{
		"", "nonsense\n", "value(\"a\") = \"x\n", "mod(\"a\") = \"x\"\n", "size(\"a\") = \"1\"\n",
		"\nnonsense a\n\n\n", "\nget\n\n\n", "\nput a --frobnicate b\n\n\n", "\nget a --prefix --from-key\n\n\n", "value(\"a\") = \"1\"\n\n",
	} {
		add(text, "txn")
	}
	return steps
}

// conclave's client prints what etcdctl prints, and etcdctl cannot tell the servers
// apart by what they answer about keys: same revisions, same terms, same ids, same
// errors.
func TestChanges_sameBytesAsEtcdctl(t *testing.T) {
	t.Parallel()
	// All servers advertise the same URLs, so their ids are equal.
	const advertise = "http://127.0.0.1:2"
	referenceEtcd := startEtcd(t, advertise)
	secondEtcd := startEtcd(t, advertise)
	conclaveServer := startConclave(t, advertise)
	etcdctl := realTool(t, "etcdctl")
	for i, s := range writeSteps() {
		want := call(t, etcdctl, referenceEtcd, s.stdin, s.args...)
		if got := callInProcess(secondEtcd, s.stdin, s.args...); got != want {
			t.Errorf("step %d: %q with stdin %q\nconclave: %+v\netcdctl:  %+v", i, s.args, s.stdin, got, want)
		}
		if got := call(t, etcdctl, conclaveServer, s.stdin, s.args...); got != want {
			t.Errorf("step %d: %q with stdin %q\nconclave answers: %+v\netcd answers:     %+v", i, s.args, s.stdin, got, want)
		}
	}
}

func TestQueries_sameBytesAsEtcdctl(t *testing.T) {
	t.Parallel()
	endpoint := startEtcd(t, "")
	etcdctl := realTool(t, "etcdctl")
	dead := "127.0.0.1:" + freePort(t)

	var lines []string
	for _, f := range formats {
		for _, hex := range []string{"", " --hex"} {
			for _, q := range []string{"member list", "endpoint status", "endpoint status --cluster", "endpoint --cluster health", "endpoint health", "endpoint hashkv", "endpoint hashkv --rev 1 --cluster", "alarm list"} {
				if ownTable(q, f) {
					continue
				}
				lines = append(lines, fmt.Sprintf("%s -w %s%s", q, f, hex))
			}
		}
	}
	lines = append(lines, "member list --consistency s", "endpoint hashkv --rev 99")

	for _, line := range lines {
		wantSameOutput(t, etcdctl, endpoint, line)
	}

	for _, line := range []string{
		"get a --command-timeout 300ms", "endpoint health --command-timeout 300ms", "endpoint health --command-timeout=300ms -w json",
		"endpoint hashkv --command-timeout 300ms", "endpoint hashkv --command-timeout 300ms -w json", "endpoint status --command-timeout 300ms", "endpoint status --command-timeout 300ms -w json", "member list --command-timeout 300ms",
	} {
		wantSameOutput(t, etcdctl, dead, line)
	}
}

// Where etcdctl does not say what to write instead, conclave does, and the exit
// codes are the same.
func TestMistakes_sameCodesAsEtcdctl(t *testing.T) {
	t.Parallel()
	endpoint := startEtcd(t, "")
	dead := "127.0.0.1:" + freePort(t)
	etcdctl := realTool(t, "etcdctl")
	for _, m := range []struct{ endpoint, line string }{
		{endpoint, "get a -w toml"}, {endpoint, "compaction ten"}, {endpoint, "move-leader zz"},
		{endpoint, "get a --command-timeout 5"}, {endpoint, "get a --limit many"}, {endpoint, "get --cert /none a"},
		{endpoint, "snapshot save"}, {endpoint, "snapshot save x.db --cert none --key none"}, {endpoint, "snapshot save none/x.db"},
		{"a:1,b:1", "snapshot save none/x.db"}, {dead, "snapshot save none/x.db --command-timeout 300ms"},
		{dead, "snapshot save none/x.db --user root:pw --dial-timeout 300ms"},
	} {
		want := call(t, etcdctl, m.endpoint, "", words(m.line)...)
		got := call(t, "conclave", m.endpoint, "", words(m.line)...)
		if got.stdout != want.stdout || got.code != want.code || want.code == 0 {
			t.Errorf("%s at %s\nconclave: %+v\netcdctl:  %+v", m.line, m.endpoint, got, want)
		}
	}
}

// wantSameOutput compares the output of both clients for a command line. The database size and lease TTLs change
// over time, so etcdctl runs before and after conclave. This repeats until the outputs match or etcdctl's is
// stable.
func wantSameOutput(t *testing.T, etcdctl, endpoint, line string) {
	t.Helper()
	for range 10 {
		before := call(t, etcdctl, endpoint, "", words(line)...)
		got := callInProcess(endpoint, "", words(line)...)
		if got == before {
			return
		}
		after := call(t, etcdctl, endpoint, "", words(line)...)
		if got == after {
			return
		}
		if before == after {
			t.Errorf("%s\nconclave: %+v\netcdctl:  %+v", line, got, before)
			return
		}
	}
	t.Errorf("%s: etcdctl never gave the same answer twice", line)
}
