package session

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/client/contexts"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
)

func TestNew_contextPrecedence(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	for _, name := range []string{"CONTEXT", "ENDPOINTS", "DISCOVERY_SRV", "CACERT", "CERT", "KEY", "USER"} {
		t.Setenv("CONCLAVE_"+name, "")
		t.Setenv("ETCDCTL_"+name, "")
	}
	t.Setenv("CONCLAVE_PASSWORD", "pw")

	store := contexts.Default()
	if err := errors.Join(store.Save(contexts.Context{Name: "a", Endpoints: []string{"a:1"}, Cert: "/c", Key: "/k", User: "alice"}), store.Use("a")); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct{ line, want string }{
		{"conclave get", "a:1 /c /k alice"},
		{"conclave --user bob --cert /other get", "a:1 /other  bob"},
		{"conclave --endpoints b:1 get", "b:1   "},
		{"conclave --endpoints b:1 --context a get", "b:1 /c /k alice"},
		{"etcdctl get", "127.0.0.1:2379   "},
		{"conclave proxy", "127.0.0.1:2379   "},
		{"conclave --context a proxy", "a:1 /c /k alice"},
	} {
		got := ""
		app := cmdline.NewApp(cmdline.Streams{In: strings.NewReader(""), Out: io.Discard, Err: io.Discard}, []*cli.Command{{
			Name: "get", Aliases: []string{"proxy"},
			Action: func(ctx *cli.Context) error {
				if strings.HasSuffix(c.line, "proxy") {
					IgnoreCurrentContext(ctx)
				}
				s, err := New(ctx)
				if err != nil {
					return err
				}
				user := ""
				if s.Auth != nil {
					user = s.Auth.Username
				}
				got = strings.Join([]string{s.Endpoints[0], s.TLS.Cert, s.TLS.Key, user}, " ")
				return nil
			},
		}})

		words := strings.Fields(c.line)
		app.Name = words[0]
		if err := app.Run(words); err != nil || got != c.want {
			t.Errorf("%s: got %q, %v; want %q", c.line, got, err, c.want)
		}
	}
}
