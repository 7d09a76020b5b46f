package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/conclave-kv/conclave/internal/base/lazy"
	"github.com/conclave-kv/conclave/internal/base/outage"
)

// command passes backups to a program. All that is known about them afterwards is that it read
// them completely and exited with status 0.
type command struct{ line string }

// The variables of a command.
const (
	nameVariable     = "CONCLAVE_BACKUP_NAME"
	revisionVariable = "CONCLAVE_BACKUP_REVISION"
)

func (command) List(context.Context) ([]Stored, error) { return nil, errNoList }

// shell returns the program and arguments that run the command. A pipeline must fail if any of its
// programs does, which needs the option pipefail. Older versions of dash lack it; bash then
// takes the place of /bin/sh.
func (c command) shell(ctx context.Context) ([]string, error) {
	if !strings.Contains(strings.ReplaceAll(c.line, "||", ""), "|") {
		return []string{"/bin/sh"}, nil
	}
	for _, shell := range [][]string{{"/bin/sh", "-o", "pipefail"}, {"/bin/bash", "--posix", "-o", "pipefail"}} {
		if exec.CommandContext(ctx, shell[0], append(shell[1:], "-c", ":")...).Run() == nil {
			return shell, nil
		}
	}
	return nil, errors.New("cannot detect failures in the command's pipeline: /bin/sh has no pipefail option and /bin/bash is not installed; install bash, or move the pipeline into a script that checks each step")
}

// validate checks the syntax of the command without running it.
func (c command) validate(ctx context.Context) error {
	shell, err := c.shell(ctx)
	if err != nil {
		return outage.Mark(err)
	}
	err = exec.CommandContext(ctx, shell[0], append(shell[1:], "-n", "-c", c.line)...).Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() { // the shell's message would quote the command, with its secrets
		return errors.New("the command is not valid shell syntax; check its quotes")
	}
	return outage.Mark(err)
}

// firstProgram matches a command that starts with a plain program name.
var firstProgram = lazy.Regexp(`^\s*([\w./+-]+)(?:\s+[^(\s]|\s*$)`)

// probe checks that the first program of the command is installed on this host.
func (c command) probe(ctx context.Context, _ Name) error {
	m := firstProgram().FindStringSubmatch(c.line)
	if m == nil {
		return nil
	}
	shell, err := c.shell(ctx)
	if err != nil {
		return err
	}
	if err := exec.CommandContext(ctx, shell[0], "-c", `command -v -- "$0"`, m[1]).Run(); err != nil {
		return fmt.Errorf("the program %s was not found; install it on this host", m[1])
	}
	return nil
}

func (c command) Put(ctx context.Context, name Name, from io.Reader, _ int64) error {
	shell, err := c.shell(ctx)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	cmd := exec.CommandContext(ctx, shell[0], append(shell[1:], "-c", c.line)...)
	cmd.Env = append(os.Environ(), nameVariable+"="+name.String(), fmt.Sprintf("%s=%d", revisionVariable, name.Revision))

	// The programs that the shell started are stopped with it. If one keeps a pipe open, the wait
	// for it ends too.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return stopGroup(cmd.Process.Pid) }
	cmd.WaitDelay = 10 * time.Second

	// This process keeps the reading end too. A small backup fits into the pipe's buffer, so only
	// what is left in there shows whether the command has read it.
	pipeReader, pipeWriter, err := os.Pipe()
	if err != nil {
		return err
	}
	defer pipeReader.Close()

	var feeder sync.WaitGroup
	defer feeder.Wait()
	defer pipeWriter.Close()
	feeder.Go(func() {
		if _, err := io.Copy(pipeWriter, from); err != nil {
			cancel(err) // without an end of file, which would pass for a complete backup
			return
		}
		_ = pipeWriter.Close() // a pipe has nothing to flush
	})

	output := &outputTail{}
	cmd.Stdin = pipeReader
	cmd.Stdout = output
	cmd.Stderr = output
	if err := cmd.Run(); err != nil {
		return withCause(ctx, fmt.Errorf("the command failed: %w: %s", err, output))
	}

	// The pipe is at EOF only if the command has read the entire backup.
	defer context.AfterFunc(ctx, func() { pipeWriter.Close() })()
	if _, err := pipeReader.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		return fmt.Errorf("the command exited with status 0 but did not read everything from its standard input: %s", output)
	}
	return context.Cause(ctx)
}

// killDelay is how long the programs of a canceled command may take to clean up. It delays a shutdown.
const killDelay = 3 * time.Second

// stopGroup terminates a process group, and kills what is left of it after killDelay.
func stopGroup(id int) error {
	if err := syscall.Kill(-id, syscall.SIGTERM); err != nil {
		return err
	}
	for start := time.Now(); syscall.Kill(-id, 0) == nil; time.Sleep(10 * time.Millisecond) {
		if time.Since(start) > killDelay {
			return syscall.Kill(-id, syscall.SIGKILL)
		}
	}
	return nil
}

func (command) Open(context.Context, Name) (io.ReadCloser, error) { return nil, errNoList }
func (command) Delete(context.Context, Name) error                { return errNoList }

// outputTail keeps the last maxOutputTail bytes of a command's output, for error messages.
type outputTail struct {
	mu   sync.Mutex
	text []byte
}

const maxOutputTail = 500

func (l *outputTail) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text = append(l.text, p...)
	l.text = l.text[max(0, len(l.text)-maxOutputTail):]
	return len(p), nil
}

func (l *outputTail) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	text := strings.Join(strings.Fields(string(l.text)), " ")
	if text == "" {
		return "it printed nothing"
	}
	return text
}
