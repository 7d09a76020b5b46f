package peerlist

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-kv/conclave/bootstrap"
)

func TestCommand_separators(t *testing.T) {
	list, err := Command(`printf 'a,b\tc\r\n\n d, e'; echo warning >&2`)(t.Context())
	if err != nil || !slices.Equal(list, []string{"a", "b", "c", "d", "e"}) {
		t.Errorf("got %q, %v", list, err)
	}
}

func TestCommand_savedFiles(t *testing.T) {
	const plain = "10.0.0.1\n[fd00::2]:2380\n"
	for name, content := range map[string]string{
		"byte-order marks": "\ufeff10.0.0.1\r\n\ufefffd00::2\r\n",
		"UTF-16":           "\xff\xfe" + strings.Join(strings.Split(plain, ""), "\x00") + "\x00",
		"comments":         "# a, b\r10.0.0.1 # c\r#10.0.0.3\rfd00::2",
		"URLs":             "http://10.0.0.1:2380/;HTTP://[fd00::2]",
		"quotes":           "'10.0.0.1' \u201cfd00::2\u201d",
		"JSON":             `[null,"10.0.0.1",["[fd00::2]:2380"],[],"",null]`,
		"indented JSON":    "[\n  \"10.0.0.1\",\n  \"fd00::2\"\n]\n",
		"YAML":             "---\n- 10.0.0.1\n- fd00::2\n",
		"no address":       plain + "None\tnull <none> null:2380 http://None:2380",
	} {
		file := filepath.Join(t.TempDir(), "hosts")
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}

		got, err := sourceOf(Command("cat '"+file+"'"), noHosts).entries(t.Context())
		if err != nil || len(got) != 2 || got[0].url != "http://10.0.0.1:2380" || got[1].url != "http://[fd00::2]:2380" {
			t.Errorf("%s: got %v, %v", name, got, err)
		}
	}
}

// Output that may be incomplete or wrong is an error as a whole, and the lookup is repeated.
func TestCommand_badOutput(t *testing.T) {
	for line, want := range map[string]string{
		"echo 10.0.0.1; exit 3":                  "exit status 3",
		"echo 10.0.0.1; kill -9 $$":              "killed",
		"printf 'access\\ndenied' >&2; exit 1":   `access\ndenied`,
		"yes denied | head -n 20000 >&2; exit 1": "denied",
		"/nonexistent/list --token hunter2":      "exit status 127",
		"yes 10.0.0.1 | head -n 20000":           "more than 64 KiB",
		`echo 10.0.0.1 '{"token":"hunter2"}'`:    "item 2 is not a host",
		"echo https://10.0.0.1:2380":             "another scheme than http://",
		"echo http://me:hunter2@10.0.0.1":        "item 1 is not a host",
		"echo hunter2://10.0.0.1":                "another scheme",
		"echo http://10.0.0.1/hunter2":           "item 1 is not a host",
		"echo user:hunter2@10.0.0.1":             "item 1 is not a host",
		"echo 10.0.0.1:65536":                    "item 1 is not a host",
		"echo 10.0.0.0/24":                       "item 1 is not a host",
		"echo :2380":                             "item 1 is not a host",
		`printf '10.0.0.1 \033[31m10.0.0.2'`:     "item 2 is not a host",
		`printf '10.0.0.1 \377\000'`:             "output is not text",
	} {
		answer, err := sourceOf(Command(line), noHosts, "10.0.0.1").Lookup(t.Context(), bootstrap.Self{})
		if err == nil {
			t.Errorf("%s: got %+v", line, answer)
			continue
		}

		text := err.Error()
		if !strings.Contains(text, want) || strings.Contains(text, "hunter2") || strings.Contains(text, "\n") || len(text) > 1000 || errors.Is(err, bootstrap.ErrRefused) {
			t.Errorf("%s: got %.1100q, want one short line without secrets that says %q", line, text, want)
		}
	}
}

// Canceling a lookup kills the whole pipeline. Its last process holds a FIFO open until then.
func TestCommand_hangs(t *testing.T) {
	fifo := filepath.Join(t.TempDir(), "fifo")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	result := make(chan error, 1)
	go func() {
		_, err := Command("echo 10.0.0.1; { sleep 60; echo survived; } | cat >'" + fifo + "'")(ctx)
		result <- err
	}()

	reader, err := os.Open(fifo) // blocks until the pipeline has started
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()

	cancel()
	if err := <-result; !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
	if output, err := io.ReadAll(reader); err != nil || len(output) > 0 {
		t.Errorf("the pipeline printed %q, %v", output, err)
	}
}
