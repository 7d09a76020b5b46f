package faultdisk

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// responseTimeout bounds one command. A crash has to unmount, discard data and mount again.
const responseTimeout = 30 * time.Second

// Available returns why such a disk cannot run here, or nil.
func Available() error {
	if os.Geteuid() != 0 {
		return errors.New("mounting a file system needs root")
	}
	if _, err := os.Stat("/dev/fuse"); err != nil {
		return fmt.Errorf("this system has no FUSE (modprobe fuse): %w", err)
	}
	return nil
}

// Build compiles the program into dir and returns its path. top is the top of
// the repository.
func Build(ctx context.Context, top, dir string) (string, error) {
	path, err := filepath.Abs(filepath.Join(dir, "faultfs"))
	if err != nil {
		return "", err
	}
	build := exec.CommandContext(ctx, "go", "build", "-trimpath", "-o", path, ".")
	build.Dir = filepath.Join(top, "test", "external", "faultfs")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build test/external/faultfs: %w\n%s", err, out)
	}
	return path, nil
}

// Disk is one mounted disk.
type Disk struct {
	Path string // where it is mounted

	cmd       *exec.Cmd
	exited    chan struct{}
	stderr    bytes.Buffer // the process's stderr; read it only after ended is closed
	mu        sync.Mutex   // one command at a time
	in        io.WriteCloser
	responses *bufio.Reader
	pipe      *os.File
}

// Start mounts backing's files at mountpoint, and creates both if they are missing. The options
// are those of the program. The caller must Close the Disk. If this process dies first, the
// program unmounts automatically.
func Start(program, backing, mountpoint string, options ...string) (*Disk, error) {
	answers, out, err := os.Pipe()
	if err != nil {
		return nil, err
	}

	d := &Disk{
		Path: mountpoint, cmd: exec.Command(program, append(options, backing, mountpoint)...),
		exited: make(chan struct{}), responses: bufio.NewReader(answers), pipe: answers,
	}
	d.cmd.Stdout = out
	d.cmd.Stderr = &d.stderr
	d.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // a terminal's Ctrl-C must reach only the parent

	if d.in, err = d.cmd.StdinPipe(); err == nil {
		err = d.cmd.Start()
	}
	if err = errors.Join(err, out.Close()); err != nil {
		return nil, errors.Join(fmt.Errorf("start %s: %w", program, err), answers.Close())
	}

	go func() {
		_ = d.cmd.Wait() // ProcessState has the outcome
		close(d.exited)
	}()
	if _, err := d.readResponse(); err != nil {
		return nil, errors.Join(fmt.Errorf("mount %s: %w", mountpoint, err), d.Close())
	}
	return d, nil
}

// Do sends one command to the program and returns its answer.
func (d *Disk) Do(command string, args ...any) (string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	words := []string{command}
	for _, a := range args {
		words = append(words, fmt.Sprint(a))
	}
	line := strings.Join(words, " ")
	if _, err := fmt.Fprintln(d.in, line); err != nil {
		return "", fmt.Errorf("disk %s: %s: %w", d.Path, line, err)
	}
	answer, err := d.readResponse()
	if err != nil {
		return "", fmt.Errorf("disk %s: %s: %w", d.Path, line, err)
	}
	return answer, nil
}

func (d *Disk) readResponse() (string, error) {
	if err := d.pipe.SetReadDeadline(time.Now().Add(responseTimeout)); err != nil {
		return "", err
	}
	line, err := d.responses.ReadString('\n')
	if errors.Is(err, io.EOF) {
		<-d.exited
		return "", fmt.Errorf("the program has ended: %s: %s", d.cmd.ProcessState, strings.TrimSpace(d.stderr.String()))
	}
	if err != nil {
		return "", err
	}
	verdict, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
	if verdict != "ok" {
		return "", errors.New(rest)
	}
	return rest, nil
}

// Count is the number of changes and syncs since the start.
func (d *Disk) Count() (int64, error) {
	text, err := d.Do("count")
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(text, 10, 64)
}

// Stopped reports whether the operation selected by the stop command was reached.
func (d *Disk) Stopped() (bool, error) {
	text, err := d.Do("stopped")
	return text == "true", err
}

// closeGrace is how long the program may take to unmount.
const closeGrace = 10 * time.Second

// Close unmounts the disk. Programs that still have files open there get EIO.
func (d *Disk) Close() error {
	err := d.in.Close()
	defer d.pipe.Close()
	select {
	case <-d.exited:
	case <-time.After(closeGrace):
		_ = d.cmd.Process.Kill() // fails only if it is already exiting
		<-d.exited
		return errors.Join(err, fmt.Errorf("disk %s: not unmounted within %v", d.Path, closeGrace),
			detach(d.Path))
	}
	if !d.cmd.ProcessState.Success() || d.stderr.Len() > 0 {
		return fmt.Errorf("disk %s: %s: %s", d.Path, d.cmd.ProcessState, strings.TrimSpace(d.stderr.String()))
	}
	return err
}
