package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/conclave-kv/conclave/internal/base/override"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// TestMain lets scripts and os/exec run this test binary as conclave, etcd, etcdctl or etcdutl.
func TestMain(m *testing.M) {
	run := func() {
		syscall.Umask(0o022) // a command that ran in the test's process may have changed it
		// On a busy machine, a cluster takes longer to answer than a shell may wait.
		override.CompletionTime = 20 * time.Second
		override.RenewTimeout = time.Minute
		main()
	}
	testscript.Main(cleanEnv{m}, map[string]func(){"conclave": run, "etcd": run, "etcdctl": run, "etcdutl": run})
}

// cleanEnv runs the tests without the CONCLAVE_ and ETCD variables of the calling shell, such as those from the env
// file of `conclave dev`. Variables that a test sets for a child process are not affected.
type cleanEnv struct{ *testing.M }

func (u cleanEnv) Run() int {
	for _, kv := range os.Environ() {
		name, _, _ := strings.Cut(kv, "=")
		if strings.HasPrefix(name, "CONCLAVE_") || strings.HasPrefix(name, "ETCD") {
			if err := os.Unsetenv(name); err != nil {
				panic(err)
			}
		}
	}
	testcluster.SetConfigHome(os.DevNull)
	return testkit.RunParallel(u.M)
}

// childEnv returns a minimal environment for a child process. GORACE makes the child report data
// races where .ci/race finds them.
func childEnv(extra ...string) []string {
	return append([]string{"PATH=" + os.Getenv("PATH"), "GORACE=" + os.Getenv("GORACE")}, extra...)
}

var longRunning = regexp.MustCompile(`/(follow|mirror|proxy|dns|discovery|leases)`)

// TestScripts runs the sessions in testdata.
func TestScripts(t *testing.T) {
	files, _ := filepath.Glob("testdata/*.txtar")
	if testing.Short() { // only the commands that keep running, and so have races to find
		files = slices.DeleteFunc(files, func(file string) bool { return !longRunning.MatchString(file) })
	}
	runScripts(t, files)
}

// TestCertScripts runs the sessions in testdata/certs.
func TestCertScripts(t *testing.T) {
	testkit.SkipSlowUnderRace(t, "starts hundreds of short processes")
	files, _ := filepath.Glob("testdata/certs/*.txtar")
	runScripts(t, files)
}

// runScripts runs sessions in parallel. The condition [long] holds if TEST_LONG is set.
func runScripts(t *testing.T, files []string) {
	t.Parallel()
	testscript.Run(t, testscript.Params{
		Files: files,
		Setup: func(env *testscript.Env) error {
			env.Vars = append(env.Vars, "HOME="+env.WorkDir)
			return nil
		},
		Condition: func(name string) (bool, error) {
			switch name {
			case "long":
				return testkit.Long(), nil
			case "root":
				return os.Geteuid() == 0, nil
			}
			return false, fmt.Errorf("unknown condition %q", name)
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"freeports": cmdFreePorts,
			"reachable": cmdReachable,
			"exitcode":  cmdExitCode,
			"probes":    cmdProbes,
			"json":      cmdJSON,
			"aged":      cmdAged,
			"expiredca": cmdExpiredCA,
			"expiresin": cmdExpiresIn,
			"lifetime":  cmdLifetime,
			"appears":   cmdAppears,
			"killed":    cmdKilled,
			"emptyuser": cmdEmptyUser,
			"issuer":    cmdIssuer(t),

			"agedsecret":  cmdAgedSecret,
			"probesocket": cmdProbeSocket,
			"says":        cmdSays,
			"settles":     cmdSettles,
			"zone":        cmdZone,
		},
	})
}

// pollUntil calls done until it returns true, and reports whether it did within a minute. The pauses grow,
// because each attempt starts a process.
func pollUntil(done func() bool) bool {
	deadline := time.Now().Add(time.Minute)
	for pause := 20 * time.Millisecond; !done(); pause = min(2*pause, 300*time.Millisecond) {
		if time.Now().After(deadline) {
			return false
		}
		time.Sleep(pause)
	}
	return true
}

// cmdFreePorts sets each named variable to a port of 127.0.0.1 that nobody
// listens on.
func cmdFreePorts(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 {
		ts.Fatalf("usage: freeports VAR...")
	}
	ports, err := testkit.FindPorts(len(args))
	ts.Check(err)
	for i, name := range args {
		ts.Setenv(name, ports[i])
	}
}

// cmdReachable waits until `conclave endpoint health` succeeds for an endpoint.
func cmdReachable(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: reachable ENDPOINT")
	}
	healthy := func() bool {
		return ts.Exec("conclave", "--endpoints", args[0], "--command-timeout", "1s", "endpoint", "health") == nil
	}
	if !pollUntil(healthy) {
		ts.Fatalf("%s did not become healthy", args[0])
	}
}

// cmdSays runs a program again and again, until what it prints matches.
func cmdSays(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: says PATTERN PROGRAM [ARG...]")
	}
	pattern, err := regexp.Compile(args[0])
	ts.Check(err)
	matches := func() bool {
		_ = ts.Exec(args[1], args[2:]...) // only the output matters
		return pattern.MatchString(ts.ReadFile("stdout"))
	}
	if !pollUntil(matches) {
		ts.Fatalf("%v never said %q", args[1:], args[0])
	}
}

// cmdSettles runs a program until it exits with a code, and one of its outputs matches. It is for
// commands that report what they have found by a short deadline: on a busy machine that can be less.
// A busy machine does not explain an unexpected success, so that fails at once.
func cmdSettles(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 3 {
		ts.Fatalf("usage: settles CODE PATTERN PROGRAM [ARG...]")
	}
	pattern, err := regexp.Compile("(?m)" + args[1])
	ts.Check(err)

	var code string
	settled := func() bool {
		if code = exitCodeOf(ts, args[2:]); code != args[0] {
			return code == "0"
		}
		return pattern.MatchString(ts.ReadFile("stdout")) || pattern.MatchString(ts.ReadFile("stderr"))
	}
	if !pollUntil(settled) || code != args[0] {
		ts.Fatalf("%v exited with %s, want %s and %q", args[2:], code, args[0], args[1])
	}
}

// exitCodeOf runs a command line and returns its exit code in decimal.
func exitCodeOf(ts *testscript.TestScript, line []string) string {
	err := ts.Exec(line[0], line[1:]...)
	if err == nil {
		return "0"
	}
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok {
		ts.Fatalf("run %v: %v", line, err)
	}
	return strconv.Itoa(exit.ExitCode())
}

// cmdExitCode runs a program and checks the number it exits with; stdout and
// stderr then look at its output.
func cmdExitCode(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exitcode CODE PROGRAM [ARG...]")
	}
	if code := exitCodeOf(ts, args[1:]); code != args[0] {
		ts.Fatalf("%v exited with %s, want %s", args[1:], code, args[0])
	}
}

// cmdProbes sends the kubelet's probes to a metrics URL, without a certificate.
func cmdProbes(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: probes URL")
	}
	probe(ts, http.DefaultClient, args[0])
}

// cmdProbeSocket does the same at a socket file.
func cmdProbeSocket(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: probesocket FILE")
	}
	client := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", args[0])
	}}}
	probe(ts, client, "http://localhost")
	client.CloseIdleConnections()
}

func probe(ts *testscript.TestScript, client *http.Client, url string) {
	const healthy = `{"health":"true","reason":""}`
	for path, want := range map[string]string{
		"/livez": "ok", "/readyz": "ok", "/readyz?verbose": "[+]non_learner ok",
		"/health?exclude=NOSPACE&serializable=true": healthy, "/health?serializable=false": healthy,
		"/metrics": "etcd_server_has_leader 1",
	} {
		resp, err := client.Get(url + path)
		ts.Check(err)
		body, err := io.ReadAll(resp.Body)
		ts.Check(errors.Join(err, resp.Body.Close()))
		if resp.StatusCode != http.StatusOK || !strings.Contains(string(body), want) {
			ts.Fatalf("%s answers %s, and no %q: %s", path, resp.Status, want, body)
		}
	}
}

// cmdKilled kills the member with a name, unless it has already exited.
func cmdKilled(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: killed NAME")
	}
	for _, cmd := range ts.BackgroundCmds() {
		if i := slices.Index(cmd.Args, "--name"); i < 0 || cmd.Args[i+1] != args[0] {
			continue
		}
		if err := cmd.Process.Kill(); !errors.Is(err, os.ErrProcessDone) {
			ts.Check(err)
		}
		return
	}
	ts.Fatalf("no background command runs the member %s", args[0])
}

// cmdAppears waits until a file exists.
func cmdAppears(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: appears FILE")
	}
	if !pollUntil(func() bool { _, err := os.Stat(ts.MkAbs(args[0])); return err == nil }) {
		ts.Fatalf("%s did not appear", args[0])
	}
}
