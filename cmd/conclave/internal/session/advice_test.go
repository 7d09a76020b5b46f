package session

import (
	"errors"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/client/contexts"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// inSession runs a command with variables and global flags, and returns its standard error. The contexts are prod,
// for user alice, and staging.
func inSession(t *testing.T, current, env, flags string, do func(*Session)) string {
	t.Helper()
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	for _, name := range []string{"CONTEXT", "ENDPOINTS", "DISCOVERY_SRV", "CACERT", "CERT", "KEY", "USER", "PASSWORD"} {
		t.Setenv("CONCLAVE_"+name, "")
		t.Setenv("ETCDCTL_"+name, "")
	}
	for _, kv := range strings.Fields(env) {
		key, value, _ := strings.Cut(kv, "=")
		t.Setenv("CONCLAVE_"+key, value)
	}

	store := contexts.Default()
	if err := errors.Join(store.Save(contexts.Context{Name: "prod", Endpoints: []string{"p:1"}, User: "alice"}),
		store.Save(contexts.Context{Name: "staging", Endpoints: []string{"s:1"}}), store.Use(current)); err != nil {
		t.Fatal(err)
	}

	var stderr strings.Builder
	app := cmdline.NewApp(cmdline.Streams{In: strings.NewReader("secret\n"), Err: &stderr}, []*cli.Command{
		{Name: "context", Subcommands: []*cli.Command{{Name: "list"}}},
		{Name: "member", Subcommands: []*cli.Command{{Name: "list"}}},
		{Name: "status", Action: func(c *cli.Context) error {
			s, err := New(c)
			if err == nil {
				do(s)
			}
			return err
		}},
	})

	if err := app.Run(strings.Fields("conclave " + flags + " status")); err != nil {
		t.Fatal(err)
	}
	return stderr.String()
}

func TestSession_commandsReachTheSameCluster(t *testing.T) {
	t.Chdir("/")
	for _, c := range []struct{ current, env, flags, here, anywhere string }{
		{"", "", "", "", ""},
		{"prod", "", "", "--context prod ", "--context prod "},
		{"prod", "CONTEXT=staging", "", "--context staging ", "--context staging "},
		{"", "ENDPOINTS=e:1 CACERT=ca.pem", "", "", "--endpoints e:1 --cacert /ca.pem "},
		{"prod", "ENDPOINTS=e:1", "", "--endpoints e:1 ", "--endpoints e:1 "},
		{"", "", "--user bob:secret --cacert a;b", "--cacert 'a;b' --user bob ", "--cacert '/a;b' --user bob "},
		{"", "USER=bob:secret", "--insecure-skip-tls-verify", "--insecure-skip-tls-verify=true ", "--user bob --insecure-skip-tls-verify=true "},
		{"", "", "--user bob:secret --auth-jwt-token secret", "--auth-jwt-token TOKEN ", "--auth-jwt-token TOKEN "},
	} {
		inSession(t, c.current, c.env, c.flags, func(s *Session) {
			const prose = "; a conclave member is in conclave context list"
			if got, want := Advice(s.CLI.App, `run "conclave member list"`+prose), `run "conclave `+c.here+`member list"`+prose; got != want {
				t.Errorf("%+v: got %s", c, got)
			}
			if got, want := s.Command("get", "a b"), "conclave "+c.anywhere+"get 'a b'"; got != want {
				t.Errorf("%+v: got %s", c, got)
			}
		})
	}
}

func TestSession_warnsIfAVariableReplacesTheUser(t *testing.T) {
	for _, c := range []struct {
		env, flags, user string
		warns            bool
	}{
		{"", "--context prod", "alice", false},
		{"USER=root:secret", "--context prod", "root", true},
		{"USER=alice:secret", "--context prod", "alice", false},
		{"CERT=root.pem", "--context prod", "alice", false}, // the login takes precedence
		{"", "--context prod --user root:secret", "root", false},
		{"USER=root:secret", "--context staging", "root", false},
	} {
		user := ""
		stderr := inSession(t, "", c.env, c.flags, func(s *Session) { user = s.Identity.User })
		if user != c.user || strings.Contains(stderr, "Warning: acting as") != c.warns || strings.Contains(stderr, "secret") {
			t.Errorf("%+v: user %q, %s", c, user, stderr)
		}
	}
}

func TestPrintMessage_keepsCommandsOnOneLine(t *testing.T) {
	const text = "the member has not started; run conclave --context prod member remove 1234, and then add it again\n  conclave --context prod member add m1 --learner"
	var screen, pipe strings.Builder
	PrintMessage(term.NewScreen(&screen, 40, false), "Error: ", text)
	PrintMessage(&pipe, "Error: ", text)
	const want = `Error: the member has not started; run
       conclave --context prod member remove 1234,
       and then add it again
  conclave --context prod member add m1 --learner
`
	if screen.String() != want || pipe.String() != "Error: "+text+"\n" {
		t.Errorf("got:\n%s%s", screen.String(), pipe.String())
	}
}
