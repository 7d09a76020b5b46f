//go:build interop

package dnssrv

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/bootstrap"
)

// The sample zone holds what `conclave dns zone` prints, and real servers load it by their
// sample configurations. Members find each other through them.
func TestInterop_deployedZone(t *testing.T) {
	t.Parallel()
	sample := func(name string) string {
		text, err := os.ReadFile(filepath.Join("..", "..", "deploy", "dns", name))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}

	zone := sample("example.com.zone")
	if _, want := renderZone(t, "m1 192.0.2.1\nm2 192.0.2.2\nm3 192.0.2.3\n"); !strings.HasSuffix(zone, "\n\n"+want) {
		t.Errorf("the sample does not end with\n%s", want)
	}

	for name, server := range map[string]struct {
		config, at, head string
		run              []string
	}{
		"bind9": {"named.conf.local", "/etc/bind", "options { directory %[1]q; pid-file none; session-keyfile none; listen-on port %[2]d { 127.0.0.1; }; listen-on-v6 { none; }; recursion no; };\ncontrols { };\n",
			[]string{"named", "-f", "-n", "1", "-c"}},
		"knot": {"knot.conf", "/etc/knot", "server:\n    rundir: %[1]q\n    listen: 127.0.0.1@%[2]d\ndatabase:\n    storage: %[1]q\n", []string{"knotd", "-c"}},
	} {
		t.Run(name, func(t *testing.T) {
			addr := run(t, "", func(dir string, port int) *exec.Cmd {
				write(t, filepath.Join(dir, "example.com.zone"), zone)
				config := filepath.Join(dir, "config")
				write(t, config, fmt.Sprintf(server.head, dir, port)+strings.ReplaceAll(sample(server.config), server.at, dir))
				return exec.Command(program(t, server.run[0]), append(server.run[1:], config)...)
			})

			plan, err := find(t, &Source{Resolver: resolverFor(t, addr), Secure: true, ClientSecure: true}, bootstrap.Self{PeerURLs: []string{"https://m2.example.com:2380"}})
			const want = "m1=https://m1.example.com:2380,m2=https://m2.example.com:2380,m3=https://m3.example.com:2380"
			if err != nil || plan.String() != want || plan.Name != "m2" {
				t.Errorf("%s of %s, %v", plan, plan.Name, err)
			}
		})
	}
}
