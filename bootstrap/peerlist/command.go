package peerlist

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"time"
	"unicode"

	"github.com/conclave-kv/conclave/internal/base/textfile"
)

const (
	// maxOutput bounds the output of a command, and maxErrorText the part of its errors that is reported.
	maxOutput    = 64 << 10
	maxErrorText = 300
)

// Command lists the words that a shell command prints.
// Errors do not contain the command, which may have credentials.
func Command(line string) List {
	return func(ctx context.Context) ([]string, error) {
		cmd := exec.CommandContext(ctx, "/bin/sh", "-c", line)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) } // the whole pipeline
		cmd.WaitDelay = time.Second

		stdout := &limitedBuffer{limit: maxOutput}
		stderr := &limitedBuffer{limit: maxErrorText}
		cmd.Stdout = stdout
		cmd.Stderr = stderr

		err := cmd.Run()
		switch text := strings.TrimSpace(string(stderr.data)); {
		case ctx.Err() != nil:
			return nil, fmt.Errorf("the command did not finish: %w", ctx.Err())
		case err != nil && text != "":
			return nil, fmt.Errorf("the command failed (%w): %q", err, text)
		case err != nil:
			return nil, fmt.Errorf("the command failed: %w", err)
		case stdout.truncated:
			return nil, fmt.Errorf("the command printed more than %d KiB", maxOutput>>10)
		}

		output, err := textfile.Text(stdout.data)
		if err != nil {
			return nil, fmt.Errorf("the command's output is not text: %w", err)
		}
		return splitWords(output), nil
	}
}

// splitWords splits a text file without its comments. Quotes separate words too, so that a JSON array
// becomes its elements and brackets.
func splitWords(output string) (list []string) {
	for line := range strings.Lines(textfile.Plain(output)) {
		list = append(list, strings.FieldsFunc(textfile.WithoutComment(line), func(r rune) bool {
			return unicode.IsSpace(r) || strings.ContainsRune(`,;"'`, r)
		})...)
	}
	return list
}

// limitedBuffer keeps the beginning of what is written to it.
type limitedBuffer struct {
	limit     int
	data      []byte
	truncated bool
}

func (p *limitedBuffer) Write(b []byte) (int, error) {
	remaining := p.limit - len(p.data)
	p.data = append(p.data, b[:min(remaining, len(b))]...)
	p.truncated = p.truncated || len(b) > remaining
	return len(b), nil
}
