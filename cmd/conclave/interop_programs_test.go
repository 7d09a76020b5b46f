//go:build interop

package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// digitsPattern is the part of a version that may differ.
var digitsPattern = regexp.MustCompile(`3\.7\.\d+|[0-9a-f]{9}|Not provided.*|unknown.*`)

// Under the names of etcd's binaries, the output starts with the same text, and the exit codes are the same.
func TestPrograms_answerAsEtcds(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"etcd --version", "etcdctl version", "etcdutl version"} {
		program, args, _ := strings.Cut(line, " ")
		want := call(t, realTool(t, program), "", "", args)
		got := call(t, program, "", "", args)
		plain := func(s string) string { return digitsPattern.ReplaceAllString(s, "N") }
		if !strings.HasPrefix(plain(got.stdout), plain(want.stdout)) || got.code != want.code {
			t.Errorf("%s: %+v, the real one answers %+v", line, got, want)
		}
	}

	for _, line := range []string{
		"etcd foo", "etcd --nonsense", "etcd --help", "etcdctl", "etcdctl foo", "etcdctl help", "etcdctl --version", "etcdctl --nonsense get a",
		"etcdctl get", "etcdctl snapshot save", "etcdutl", "etcdutl --version", "etcdutl snapshot status", "etcdutl snapshot status none",
	} {
		argv := strings.Fields(line)
		want := call(t, realTool(t, argv[0]), "", "", argv[1:]...)
		got := call(t, argv[0], "", "", argv[1:]...)
		if got.code != want.code {
			t.Errorf("%s: exit code %d, the real one's is %d (%s %s)", line, got.code, want.code, got.stdout, got.errors)
		}
	}
}

// commandPattern is a line of help about a command.
var commandPattern = regexp.MustCompile(`(?m)^  ([a-z-]+) {1,}[A-Z]`)

func TestPrograms_haveEtcdsCommands(t *testing.T) {
	t.Parallel()
	exempt := map[string]string{
		"etcdctl": " help options ",
		"etcdutl": " help defrag migrate ", // these print an alternative
	}

	for program, skipped := range exempt {
		help := call(t, realTool(t, program), "", "", "--help").stdout
		found := commandPattern.FindAllStringSubmatch(help, -1)
		if len(found) < 5 {
			t.Fatalf("no commands in %s", help)
		}

		for _, m := range found {
			if strings.Contains(skipped, " "+m[1]+" ") {
				continue
			}
			if got := call(t, program, "", "", m[1], "--help"); got.code != 0 {
				t.Errorf("%s %s --help: %+v", program, m[1], got)
			}
		}
	}
}

// etcdutl and conclave under the name etcdutl print the same status of a snapshot.
func TestPrograms_sameStatusOfAFile(t *testing.T) {
	t.Parallel()
	endpoint := startEtcd(t, "")
	file := filepath.Join(t.TempDir(), "f.db")
	for _, args := range [][]string{{"put", "a", "b"}, {"snapshot", "save", file}} {
		if got := call(t, "etcdctl", endpoint, "", args...); got.code != 0 {
			t.Fatalf("etcdctl %q: %+v", args, got)
		}
	}
	for _, format := range formats {
		want := call(t, realTool(t, "etcdutl"), "", "", "snapshot", "status", file, "-w", format)
		if got := call(t, "etcdutl", "", "", "snapshot", "status", file, "-w", format); got != want {
			t.Errorf("%s: %+v, the real one answers %+v", format, got, want)
		}
	}
	if _, err := os.Stat(file + ".part"); err == nil {
		t.Error("the file has a part left")
	}
}
