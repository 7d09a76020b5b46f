package main

import (
	"io"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// keyCommands runs commands on one member.
type keyCommands struct {
	*testing.T
	endpoint string
}

func startKeyCommands(t *testing.T) keyCommands {
	t.Parallel()
	testcluster.RealTime(t, "commands connect through real sockets")
	return keyCommands{t, testcluster.Start(t, 1, testcluster.Options{}).Endpoints()[0]}
}

// run returns standard output and standard error.
func (k keyCommands) run(screen bool, args ...string) (stdout, stderr string) {
	var out, errOut strings.Builder
	var w io.Writer = &out
	if screen {
		w = term.NewScreen(w, 80, false)
	}
	run(append([]string{"--endpoints", k.endpoint}, args...), cmdline.Streams{In: strings.NewReader(""), Out: w, Err: &errOut})
	return out.String(), errOut.String()
}

func (k keyCommands) expect(screen bool, line, want string) {
	k.Helper()
	if stdout, stderr := k.run(screen, strings.Fields(line)...); !strings.Contains(stdout+stderr, want) {
		k.Errorf("%s printed %q and %q, want %q", line, stdout, stderr, want)
	}
}

func TestKubernetesValues_decoded(t *testing.T) {
	k := startKeyCommands(t)
	// field encodes a short length-delimited protobuf field.
	field := func(id rune, content string) string { return string([]rune{id<<3 | 2, rune(len(content))}) + content }
	object := func(kind, value string) string {
		return "k8s\x00" + field(1, field(1, "v1")+field(2, kind)) + field(2, field(2, field(1, "color")+field(2, value)))
	}

	k.run(false, "put", "map", object("ConfigMap", "red"))
	k.run(false, "put", "map", object("ConfigMap", "blue"))
	k.run(false, "put", "secret", object("Secret", "hunter2"))

	k.expect(true, "get map", "map\napiVersion: v1\ndata:\n  color: blue\nkind: ConfigMap\n")
	k.expect(true, "history map", "    -   color: red\n    +   color: blue\n")
	k.expect(true, "revert map --to-rev 2 --values --dry-run", "    -   color: blue\n    +   color: red\n")
	k.expect(false, "get map --decode", "  color: blue\n")
	k.expect(false, "history map --decode", "    +   color: blue\n")
	k.expect(false, "revert map --to-rev 2 --values --dry-run --decode", "    +   color: red\n")

	k.expect(false, "get map", "map\n"+object("ConfigMap", "blue")+"\n")
	k.expect(false, "history map", "    + (binary, 38 bytes, SHA-256 ")
	k.expect(true, "get map --decode=false", `k8s\x00`)
	k.expect(true, "get map --raw", `k8s\x00`)
	k.expect(true, "get map --hex", `\x6b\x38\x73\x00`)
	k.expect(true, "get map -w json", `"value":"azhzA`)

	k.expect(true, "get secret", "secret\n(Kubernetes Secret, 38 bytes, SHA-256 ")
	k.expect(true, "history secret", "+ (Kubernetes Secret, ")
	k.expect(true, "get secret --decode", "color: aHVudGVyMg==")
}

func TestHistory_longLinesOnlyInPipes(t *testing.T) {
	k := startKeyCommands(t)
	long := strings.Repeat("x", 1000)
	k.run(false, "put", "long", long+"red")
	k.run(false, "put", "long", long+"blue")
	k.expect(true, "history long", "+ [... 970 unchanged characters ...]"+long[:30]+"blue\n")
	k.expect(false, "history long", "+ "+long+"blue\n")
}

func TestTree_outOfSpace(t *testing.T) {
	k := startKeyCommands(t)
	for _, key := range []string{"/a/x", "/a/x", "/a/y\n", "/big"} {
		k.run(false, "put", key, "123456")
	}

	cl, err := (&client.Options{Endpoints: []string{k.endpoint}}).Connect()
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	alarm := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE, MemberID: 1}
	if _, err := pb.NewMaintenanceClient(cl.ActiveConnection()).Alarm(t.Context(), alarm); err != nil {
		t.Fatal(err)
	}

	k.expect(false, "put k v", " tree --sort-by size")
	k.expect(true, "tree --depth 2 --sort-by size", `SIZE  KEYS  NAME
21 B     2  /a/
11 B     1    "/a/y\n"
10 B     1    /a/x
10 B     1  /big

Total:    31 B in 3 keys, at revision 5
History:  10 B in 1 old version, 24% of the data of these keys
Database: `)
	if stdout, stderr := k.run(false, "tree", "--limit", "1"); stdout != "21, 2, /a/\n" || !strings.HasPrefix(stderr, "... and 1 more") {
		t.Errorf("a pipe got %q and %q", stdout, stderr)
	}
	k.expect(false, "tree /b -w json", `{"name":"L2I=","keys":1,"bytes":10,"entries":[{"name":"L2JpZw==","keys":1,"bytes":10}],"revision":5,`)
	k.expect(true, "tree absent", "No keys found.")
	k.expect(false, "tree --sort-by value", "use name or size")
}

func TestTree_completesItsOwnOrders(t *testing.T) {
	var out strings.Builder
	run([]string{"__complete", "bash"}, cmdline.Streams{In: strings.NewReader("conclave tree --sort-by "), Out: &out, Err: &out})
	if out.String() != "name\nsize\n" {
		t.Errorf("got %q", out.String())
	}
}
