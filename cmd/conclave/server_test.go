package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/settings"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestWithReread_followsTheFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "conclave.yaml")
	write := func(text string) { testkit.Must(t, os.WriteFile(file, []byte(text), 0o600)) }
	line := cmdline.Line{App: &cli.App{Name: cmdline.Conclave}, Flags: []settings.Given{{Name: "config-file", Value: file}}}

	write("cluster-secret-file: /old.secret\n")
	running := withReread(readSettings(line), line)

	write("cluster-secret-file: /new.secret\n")
	if next, err := config.AtNextStart(running); err != nil || next.ClusterSecretFile != "/new.secret" {
		t.Errorf("the next start uses %q (%v)", next.ClusterSecretFile, err)
	}

	write("snapshot-count: hunter2\n")
	if _, err := config.AtNextStart(running); err == nil || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("an invalid file gives %v", err)
	}
}
