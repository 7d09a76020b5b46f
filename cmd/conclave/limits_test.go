package main

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// An operator sets limits, and sees who uses the cluster.
func TestLimits_commands(t *testing.T) {
	t.Parallel()
	testcluster.RealTime(t, "commands connect through real sockets")
	c := testcluster.Start(t, 3, testcluster.Options{})
	run := func(args ...string) (string, error) { return runAt(t, c.Endpoints()[0], args...) }
	want := func(text string, args ...string) {
		t.Helper()
		if out, err := run(args...); err != nil || out != text {
			t.Errorf("conclave %s: %q, %v", strings.Join(args, " "), out, err)
		}
	}
	refused := func(text string, args ...string) {
		t.Helper()
		if out, err := run(args...); err == nil || !strings.Contains(out, text) {
			t.Errorf("conclave %s: %q, %v", strings.Join(args, " "), out, err)
		}
	}

	set := []string{"limits", "set", "--user", "c\x1bi", "--reads", "5", "--bytes", "10MiB"}
	for deadline := time.Now().Add(time.Minute); ; { // until the feature level of the new cluster is committed
		out, err := run(set...)
		if err == nil {
			break
		}
		if !strings.Contains(out, " upgrade finish") || time.Now().After(deadline) {
			t.Fatalf("%s, %v", out, err)
		}
	}

	want("Limit set: prefix \"/jobs/\": 20 writes a second, only reported\n", "limits", "set", "--prefix", "/jobs/", "--writes", "20", "--report-only")
	want("prefix \"/jobs/\": 20 writes a second, only reported\n\tdelayed 0, refused 0\n"+
		"user \"c\\x1bi\": 5 reads, 10MiB of keys and values a second\n\tdelayed 0, refused 0\n", "limits", "list")
	want(`[{"prefix":"/jobs/","reads":0,"writes":20,"bytes":0,"reportOnly":true,"delayed":0,"refused":0,"report_only":true},`+
		`{"user":"c\u001bi","reads":5,"writes":0,"bytes":10485760,"reportOnly":false,"delayed":0,"refused":0,"report_only":false}]`+"\n", "limits", "list", "-w", "json")
	want("Limit removed\n", "limits", "remove", "--user", "c\x1bi")

	refused("there is no limit for that", "limits", "remove", "--user", "c\x1bi")
	refused("role name not found", "limits", "set", "--role", "none", "--reads", "1")
	refused("requires exactly one of --user NAME, --role NAME and --prefix PREFIX", "limits", "set", "--user", "a", "--role", "b", "--reads", "1")
	refused("requires --reads, --writes or --bytes greater than 0", "limits", "set", "--user", "a")
	refused(`--bytes "5 apples" is not a valid size`, "limits", "set", "--user", "a", "--bytes", "5 apples")
	refused("--by", "top", "--by", "color")

	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	load.Go(func() {
		for wait.For(ctx, 10*time.Millisecond) {
			stderrOf(cmdline.Conclave, c.Endpoints()[0], "1m", "put", "/jobs/a/1", "v")
		}
	})

	testkit.UntilNoError(t, time.Minute, "the busiest prefix", func() error {
		out, err := run("top", "--by", "prefix", "--interval", "500ms", "-w", "json")
		var rows []struct {
			Prefix string
			Writes float64
		}
		if err != nil || json.Unmarshal([]byte(out), &rows) != nil {
			t.Fatalf("conclave top: %s, %v", out, err)
		}
		if len(rows) != 1 || rows[0].Prefix != "/jobs/a/" || rows[0].Writes <= 0 {
			return fmt.Errorf("conclave top says %s", out)
		}
		return nil
	})
}
