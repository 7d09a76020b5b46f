package main

import (
	"context"
	"errors"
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
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// TestMain makes this test binary answer to the names of the program too, in
// scripts and for os/exec.
func TestMain(m *testing.M) {
	testscript.Main(unset{m}, map[string]func(){"conclave": main, "etcd": main, "etcdctl": main, "etcdutl": main})
}

// unset runs the tests without the settings of the shell that started them, as the env file of
// `conclave dev` makes them. The program itself, started by a test, keeps those of the test.
type unset struct{ *testing.M }

func (u unset) Run() int {
	for _, kv := range os.Environ() {
		name, _, _ := strings.Cut(kv, "=")
		if strings.HasPrefix(name, "CONCLAVE_") || strings.HasPrefix(name, "ETCD") {
			if err := os.Unsetenv(name); err != nil {
				panic(err)
			}
		}
	}
	testcluster.SetConfigHome(os.DevNull)
	return u.M.Run()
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
	testscript.Run(t, testscript.Params{
		Files: files,
		Setup: func(env *testscript.Env) error {
			env.Setenv("HOME", env.WorkDir)
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"freeports": cmdFreePorts,
			"reachable": cmdReachable,
			"exitcode":  cmdExitCode,
			"probes":    cmdProbes,
			"json":      cmdJSON,
			"aged":      cmdAged,

			"probesocket": cmdProbeSocket,
			"says":        cmdSays,
			"settles":     cmdSettles,
			"zone":        cmdZone,
		},
	})
}

// cmdFreePorts sets each named variable to a port of 127.0.0.1 that nobody
// listens on.
func cmdFreePorts(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 {
		ts.Fatalf("usage: freeports VAR...")
	}
	ports, err := testcluster.FindPorts(len(args))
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
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); {
		err := ts.Exec("conclave", "--endpoints", args[0], "--command-timeout", "1s", "endpoint", "health")
		if err == nil {
			return
		}
	}
	ts.Fatalf("%s did not become healthy", args[0])
}

// cmdSays runs a program again and again, until what it prints matches.
func cmdSays(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: says PATTERN PROGRAM [ARG...]")
	}
	pattern, err := regexp.Compile(args[0])
	ts.Check(err)
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		_ = ts.Exec(args[1], args[2:]...) // what it says counts
		if pattern.MatchString(ts.ReadFile("stdout")) {
			return
		}
	}
	ts.Fatalf("%v never said %q", args[1:], args[0])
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
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		code := exitCodeOf(ts, args[2:])
		if code == args[0] && (pattern.MatchString(ts.ReadFile("stdout")) || pattern.MatchString(ts.ReadFile("stderr"))) {
			return
		}
		if code == "0" && args[0] != "0" || time.Now().After(deadline) {
			ts.Fatalf("%v exited with %s, want %s and %q", args[2:], code, args[0], args[1])
		}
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

// cmdProbes asks a metrics URL, without a certificate, what kubelet does.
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
