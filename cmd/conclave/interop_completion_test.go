//go:build interop

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// completionCases lists the keystrokes after the program name, including tabs, and the arguments that they must complete to.
var completionCases = []struct{ keys, want string }{
	{"get --ord\tASC\t", "get|--order|ASCEND|"},
	{"get --order=DE\t", "get|--order=DESCEND|"},
	{"endp\thea\t", "endpoint|health|"},
	{"member remove \t", "member|remove|ID|"},
	{"user get al\t", "user|get|alice|"},
	{"role get rea\t", "role|get|readers|"},
	{"get /reg\tpo\tb\t", "get|/registry/pods/b|"},
	{"get a:b\t", "get|a:b=c|"},
	{"get wit\t", "get|with blank|"},
	{"get 'with b\t", "get|with blank|"},
	{`get with\ b` + "\t", "get|with blank|"},
	{"get quo\t", `get|quo"'$(touch ran)` + "`touch ran`|"},
	{`get "quo` + "\t", `get|quo"'$(touch ran)` + "`touch ran`|"},
	{"get semi\t", "get|semi;touch ran|"},
	{"get line\t", "get|line|"}, // its key has a new line
}

// Shells complete lines with what is in the cluster, and run none of it.
func TestCompletion_inShells(t *testing.T) {
	t.Parallel()
	endpoint := startEtcd(t, "")
	for _, key := range []string{
		"/registry/pods/a", "/registry/pods/b", "/registry/services/b", "a:b=c", "with blank", `quo"'$(touch ran)` + "`touch ran`", "semi;touch ran", "line\ntouch ran",
	} {
		if got := callInProcess(endpoint, "", "put", "--", key, "v"); got.code != 0 {
			t.Fatalf("put %q: %+v", key, got)
		}
	}
	callInProcess(endpoint, "", "user", "add", "alice:secret")
	callInProcess(endpoint, "", "role", "add", "readers")
	member := strings.Split(callInProcess(endpoint, "", "member", "list").stdout, ", ")
	offered := map[string]string{"etcdctl": member[0], "conclave": member[2]} // etcdctl takes only IDs

	for name, shell := range map[string]struct{ start, settings string }{
		"bash": {"bash --noprofile --rcfile settings -i", "for p in conclave etcdctl etcdutl; do source <($p completion bash); done"},
		"zsh":  {"ZDOTDIR=$PWD zsh -i", "autoload -U compinit; compinit -u -D; bindkey -e; for p in conclave etcdctl etcdutl; do source <($p completion zsh); done"},
		"fish": {"fish --no-config -C 'source settings'", "for p in conclave etcdctl etcdutl; $p completion fish | source; end"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for file, text := range map[string]string{
				"settings": shell.settings + "\n", ".zshrc": shell.settings + "\n",
				"seen": "#!/bin/sh\nprintf '%s|' \"$@\" >>lines\necho >>lines\n",
			} {
				if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o700); err != nil {
					t.Fatal(err)
				}
			}

			var keys, want strings.Builder
			press := func(program, line, arguments string) {
				keys.WriteString(program + " " + line + "\x01./seen \n") // Ctrl-A prepends the script seen, which records the arguments
				want.WriteString(program + "|" + strings.ReplaceAll(arguments, "ID", offered[program]) + "\n")
			}
			for _, line := range completionCases {
				press("conclave", line.keys, line.want)
				press("etcdctl", line.keys, line.want)
			}
			press("etcdutl", "snap\tsta\t", "snapshot|status|")

			session := call(t, "script", endpoint, keys.String()+"exit\n", "-qec", "cd "+dir+" && TERM=xterm "+shell.start, "/dev/null")
			got, err := os.ReadFile(filepath.Join(dir, "lines"))
			if err != nil || string(got) != want.String() {
				t.Errorf("%v, arguments:\n%s\nwant:\n%s\nthe terminal had:\n%q", err, got, want.String(), session.stdout)
			}
			if _, err := os.Stat(filepath.Join(dir, "ran")); err == nil {
				t.Error("the shell executed part of a key")
			}
		})
	}
}
