//go:build interop

package dnssrv

import (
	"bytes"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/bootstraptest"
)

// renderZone returns the zone for a list of hosts: as records for our server, and as text for others.
func renderZone(t *testing.T, hosts string) (records []Record, zone string) {
	t.Helper()
	members, err := ParseHostList(strings.NewReader(hosts), "example.com", "https")
	if err != nil {
		t.Fatal(err)
	}
	records, _ = Layout("example.com", members, nil)
	var out bytes.Buffer
	if err := Printers["bind"](&out, "example.com", records); err != nil {
		t.Fatal(err)
	}
	return records, out.String()
}

// Real name servers load the printed zone and give the answers that ours gives.
func TestInterop_printedZone(t *testing.T) {
	t.Parallel()
	records, zone := renderZone(t, "m1 192.0.2.1\nm2 192.0.2.2 2390 2391\nm3 2001:db8::3\n")
	file := filepath.Join(t.TempDir(), "zone")
	write(t, file, zoneHead+zone)
	if out, err := exec.Command(program(t, "named-checkzone"), "example.com", file).CombinedOutput(); err != nil || strings.Contains(strings.ToLower(string(out)), "warn") {
		t.Errorf("named-checkzone: %v\n%s", err, out)
	}

	ours := serve(t, records...).Addr()
	eachServer(t, func(t *testing.T, start realServer) {
		theirs := start(t, zone)
		for _, question := range []string{
			"SRV _etcd-server-ssl._tcp.example.com", "SRV _etcd-client-ssl._tcp.example.com", "SRV _etcd-server._tcp.example.com",
			"A m1.example.com", "AAAA m1.example.com", "AAAA m3.example.com", "A m4.example.com", "A _tcp.example.com", "NS example.com", "A ns.example.com",
		} {
			if got, want := runDig(t, ours, question), runDig(t, theirs, question); !slices.Equal(got, want) || len(want) < 2 {
				t.Errorf("%s:\nours   %q\ntheirs %q", question, got, want)
			}
		}
	})
}

// runDig returns the status, flags and answers that dig prints for a query.
func runDig(t *testing.T, server, question string) []string {
	t.Helper()
	host, port, err := net.SplitHostPort(server)
	if err != nil {
		t.Fatal(err)
	}

	args := append([]string{"@" + host, "-p", port, "+tries=3", "+time=5", "+norecurse", "+nottl"}, strings.Fields(question)...)
	out, err := exec.Command(program(t, "dig"), args...).CombinedOutput()
	if err != nil {
		t.Errorf("dig %s: %v\n%s", question, err, out)
	}

	var facts []string
	section := ""
	for line := range strings.Lines(string(out)) {
		line = strings.Join(strings.Fields(line), " ")
		switch {
		case strings.HasPrefix(line, ";; ->>HEADER"):
			_, status, _ := strings.Cut(line, "status: ")
			status, _, _ = strings.Cut(status, ",")
			facts = append(facts, status)
		case strings.HasPrefix(line, ";; flags:"):
			flags, _, _ := strings.Cut(strings.TrimPrefix(line, ";; flags:"), ";")
			facts = append(facts, flags)
		case strings.HasSuffix(line, "SECTION:"):
			section = line
		case line != "" && line[0] != ';' && strings.Contains(section, "ANSWER"):
			facts = append(facts, line)
		case line != "" && line[0] != ';' && strings.Contains(section, "AUTHORITY") && strings.Contains(line, " SOA "):
			facts = append(facts, "SOA")
		}
	}

	slices.Sort(facts)
	return facts
}

// Members of a cluster form through the printed zone on a real name server.
func TestInterop_printedConformance(t *testing.T) {
	t.Parallel()
	eachServer(t, func(t *testing.T, start realServer) {
		bootstraptest.Run(t, func(t *testing.T, world bootstraptest.World) bootstrap.Source {
			var out bytes.Buffer
			if err := Printers["bind"](&out, "example.com", layoutRecords(t, world)); err != nil {
				t.Fatal(err)
			}
			return &Source{Resolver: resolverFor(t, start(t, out.String())), Domain: "example.com"}
		})
	})
}
