package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"io"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urfave/cli/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/settings"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// rawGoError matches raw Go error messages, which users must not see.
var rawGoError = regexp.MustCompile(`strconv\.|time: (invalid (duration|location)|unknown|missing)|json: |Go (value|struct)|looking for beginning|rpc error|x509: |asn1: |parse error|%!|<nil>|unexpected EOF|first path segment|invalid URL escape`)

var allBadValues = flag.Bool("all-bad-values", false, "try each command and flag with more than one bad value")

// badValues are neither numbers, URLs nor host names. The first is a file, and the last a directory.
func badValues() []string {
	if *allBadValues {
		return []string{"./junk", "%zz", "./"}
	}
	return []string{"./junk"}
}

// longRunningCommands are the commands that keep running or contact more than their endpoints. They get only
// the values that are rejected before they start.
var longRunningCommands = []string{
	"dev", "console", "status", "doctor", "gateway", "grpc-proxy", "dns", "discovery", "follow", "make-mirror", "watch", "lock", "elect", "register", "check", "recover", "reset", "restore",
}

func enterJunkDir(t *testing.T) {
	t.Helper()
	t.Chdir(t.TempDir())
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	if err := os.WriteFile("junk", []byte(`{"a": [`), 0o600); err != nil {
		t.Fatal(err)
	}
}

// refusingEndpoint returns the address of a server that fails every request with err.
func refusingEndpoint(t *testing.T, err error) string {
	t.Helper()
	ln, listenErr := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if listenErr != nil {
		t.Fatal(listenErr)
	}
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error { return err }))
	go func() { _ = server.Serve(ln) }()
	t.Cleanup(server.Stop)
	return ln.Addr().String()
}

func stderrOf(program, endpoint, timeout string, args ...string) string {
	var stderr bytes.Buffer
	runAs(program, append([]string{"--endpoints", endpoint, "--command-timeout", timeout}, args...), cmdline.Streams{In: strings.NewReader(""), Out: io.Discard, Err: &stderr})
	return stderr.String()
}

func eachCommand(commands []*cli.Command, before []string, visit func(words []string, c *cli.Command)) {
	for _, c := range commands {
		words := append(slices.Clone(before), c.Name)
		if len(c.Subcommands) == 0 && !c.Hidden {
			visit(words, c)
		}
		eachCommand(c.Subcommands, words, visit)
	}
}

func TestBadInput_commandsShowNoGoErrors(t *testing.T) {
	testkit.SkipSlowUnderRace(t, "runs every command with many inputs")
	enterJunkDir(t)
	endpoint := refusingEndpoint(t, status.Error(codes.FailedPrecondition, "refused by the test"))

	runs := 0
	try := func(words []string, args ...string) {
		runs++
		args = slices.Concat(words, args)
		if got := stderrOf(cmdline.Conclave, endpoint, "300ms", args...); rawGoError.MatchString(got) {
			t.Errorf("conclave %s:\n%s", strings.Join(args, " "), got)
		}
	}

	app := newProgram(cmdline.Conclave, cmdline.Streams{})
	eachCommand(app.Commands, nil, func(words []string, c *cli.Command) {
		bounded := !slices.Contains(longRunningCommands, words[0])
		var args []string
		for range min(2, strings.Count(c.ArgsUsage, "<")) {
			args = append(args, "k")
		}

		flags := c.Flags
		if words[0] == "get" {
			flags = slices.Concat(flags, app.Flags)
		}
		for _, f := range flags {
			name := f.Names()[0]
			_, isText := f.(*cli.StringFlag)
			_, isList := f.(*cli.StringSliceFlag)
			switch {
			case !isText && !isList:
				try(words, "--"+name+"=%zz")
			case bounded && !strings.HasPrefix(name, "discovery-") && name != "endpoints":
				for _, value := range badValues() {
					try(words, append([]string{"--" + name + "=" + value}, args...)...)
				}
			}
		}

		// Try bad values as positional arguments too.
		maxArgs := len(args) + 1
		if words[0] == "del" { // it pauses before it deletes a range
			maxArgs = 1
		}
		for n := 0; bounded && n <= maxArgs; n++ {
			for _, value := range badValues() {
				try(words, slices.Repeat([]string{value}, n)...)
			}
		}
	})

	if runs < 300 {
		t.Errorf("only %d command lines were tried", runs)
	}
}

func TestBadInput_serverShowsNoGoErrors(t *testing.T) {
	enterJunkDir(t)
	for _, name := range settings.Taken() {
		for _, value := range append([]string{"jwt,ttl=x", `{"maxsize":"x"}`, "[]", "http://%zz"}, badValues()...) {
			s, err := settings.New([]settings.Given{{Name: name, Value: value}}, nil)
			if err == nil {
				err = s.Config.Validate()
			}
			if err != nil && rawGoError.MatchString(exit.Readable(err)) {
				t.Errorf("--%s %s: %s", name, value, exit.Readable(err))
			}
		}
	}
}

func TestReadable_jsonErrors(t *testing.T) {
	var into struct{ Size int }
	for text, want := range map[string]string{`{"Size":"x"}`: `unexpected string in field "Size"`, "[]": "unexpected JSON array", "x": "invalid JSON at 'x'"} {
		if got := exit.Readable(errors.Join(json.Unmarshal([]byte(text), &into))); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func TestDurations_everyFlagTakesDays(t *testing.T) {
	app := newProgram(cmdline.Conclave, cmdline.Streams{})
	eachCommand(app.Commands, nil, func(words []string, c *cli.Command) {
		for _, f := range slices.Concat(c.Flags, app.Flags) {
			want := "8760h0m0s"
			if count, ok := f.(cmdline.CountFlag); ok {
				// 365 days, in seconds or in years.
				want = map[bool]string{true: "31536000", false: "1"}[count.Unit == time.Second]
			} else if _, ok := f.(*cli.DurationFlag); !ok {
				continue
			}
			line, err := cmdline.Arrange(app, append(slices.Clone(words), "--"+f.Names()[0]+"=365d"))
			if err != nil || line.Flags[0].Value != want {
				t.Errorf("%v --%s=365d: %v, %v", words, f.Names()[0], line.Flags, err)
			}
		}
	})

	enterJunkDir(t)
	file := "backup-every: 1d\nauth-token-ttl: 5m\nelection-timeout: 2s\nself-signed-cert-validity: 2y\n"
	if err := os.WriteFile("c.yaml", []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}

	s, err := settings.New([]settings.Given{{Name: "config-file", Value: "c.yaml"}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if c := s.Config; c.BackupEvery != 24*time.Hour || c.AuthTokenTTL != 300 || c.ElectionTimeout != 2*time.Second || c.SelfSignedCertValidity != 2 {
		t.Errorf("the file gives %v, %v, %v, %v", c.BackupEvery, c.AuthTokenTTL, c.ElectionTimeout, c.SelfSignedCertValidity)
	}
}

func TestHints_deniedAndTimedOut(t *testing.T) {
	enterJunkDir(t)
	denied := refusingEndpoint(t, status.Error(codes.PermissionDenied, "etcdserver: permission denied"))
	slow := refusingEndpoint(t, status.Error(codes.DeadlineExceeded, "context deadline exceeded"))

	for _, tt := range []struct {
		endpoint string
		args     []string
		want     string
	}{
		{denied, []string{"put", "it's", "secret"}, ` auth explain put 'it'\''s'` + "\n"},
		{denied, []string{"get", "--prefix", "--", "-a"}, " auth explain get --prefix -- -a\n"},
		{denied, []string{"user", "list"}, "requires the root role"},
		{slow, []string{"put", "a", "b"}, " doctor\n"},
	} {
		timeout := "1m"
		if tt.endpoint == slow { // the client retries until its deadline
			timeout = "300ms"
		}
		if got := stderrOf(cmdline.Conclave, tt.endpoint, timeout, tt.args...); !strings.Contains(got, tt.want) {
			t.Errorf("conclave %q: got %q, want %q", tt.args, got, tt.want)
		}
		if got := stderrOf(cmdline.Etcdctl, tt.endpoint, timeout, tt.args...); strings.Contains(got, "Hint") {
			t.Errorf("etcdctl %q: %q", tt.args, got)
		}
	}
}
