package daemon

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/testkit"
)

var writeReference = flag.Bool("reference", false, "write docs/reference/metrics.md")

// descPattern matches name and help in the text of a prometheus.Desc, which offers no other way
// to read them.
var descPattern = regexp.MustCompile(`fqName: "([^"]*)", help: "([^"]*)"`)

// libraryMetricPattern matches the prefixes of metrics by Go, gRPC and the raft library.
var libraryMetricPattern = regexp.MustCompile("^(go|process|raft|promhttp|grpc)_")

// The reference page on metrics has every metric that a member registers.
func TestReference_metrics(t *testing.T) {
	page := metricsPage(describe(t))
	path := filepath.Join("..", "docs", "reference", "metrics.md")
	if *writeReference {
		if err := os.WriteFile(path, page, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	have, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(have, page) {
		t.Error("docs/reference/metrics.md differs from what a member registers: run make reference")
	}
}

// describe runs a member until it serves, and returns the help of each metric by its name.
func describe(t *testing.T) map[string]string {
	dir := testkit.SocketDir(t)
	socket := func(name string) URLs {
		urls, err := ParseURLs("unix://" + filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return urls
	}

	cfg := NewConfig()
	cfg.DataDir = filepath.Join(dir, "data")
	cfg.AuditLog = filepath.Join(dir, "audit.log")
	cfg.BackupTo = filepath.Join(dir, "backups")
	cfg.BackupContinuous = true
	cfg.ListenClientURLs = socket("clients")
	cfg.ListenPeerURLs = socket("peers")
	cfg.AdvertiseClientURLs = cfg.ListenClientURLs
	d, err := New(cfg, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- d.Run(ctx) }()
	select {
	case <-d.Ready():
	case err := <-ended:
		t.Fatal(err)
	case <-time.After(time.Minute):
		t.Fatal("timed out waiting for the member to become ready")
	}

	descs := make(chan *prometheus.Desc)
	go func() { d.lastServing().registry.Describe(descs); close(descs) }()
	help := map[string]string{}
	for desc := range descs {
		found := descPattern.FindStringSubmatch(desc.String())
		if found == nil {
			t.Fatalf("no name and help in %s", desc)
		}
		help[found[1]] = found[2]
	}

	stop()
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	return help
}

func metricsPage(help map[string]string) []byte {
	b := bytes.NewBufferString("# Metrics\n\nAll metrics of a member; `make reference` generates this page. [monitoring.md](../monitoring.md#metrics) explains the most\n" +
		"useful ones. A metric with labels appears when it has its first value.\n\n| Name | |\n|---|---|\n")
	for _, name := range slices.Sorted(maps.Keys(help)) {
		if !libraryMetricPattern.MatchString(name) {
			fmt.Fprintf(b, "| `%s` | %s |\n", name, help[name])
		}
	}
	b.WriteString("\nGo, gRPC and the consensus library add `go_*`, `process_*`, `promhttp_*`, `grpc_*` and `raft_*`.\n")
	return b.Bytes()
}
