package login

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/auth/oidc"
	"github.com/conclave-kv/conclave/internal/base/textfile"
)

const (
	// commandTimeout leaves a person time to log in with a browser.
	commandTimeout = 5 * time.Minute
	// maxOutput bounds what is read of a token, which may be in UTF-16 and have a line break.
	maxOutput = 4 * oidc.MaxToken
)

// Source is where tokens come from: a file, or else a shell command that prints one.
type Source struct {
	File, Command string
	Dir           string    // where the command runs; empty: in the working directory
	Stderr        io.Writer // for the command
}

// Token returns a new token. It returns only a signed JWT, so that another secret is not sent by mistake.
func (s Source) Token(ctx context.Context) (string, error) {
	var out boundedBuffer
	flagName, read := "--id-token-command", s.run                            // the command may contain a secret
	if strings.HasPrefix(s.File, "eyJ") && strings.Count(s.File, ".") == 2 { // this looks like a JWT
		return "", errors.New("--id-token-file takes the name of a file, not the token itself")
	}
	if s.File != "" {
		flagName = "--id-token-file " + s.File
		read = s.read
	}

	if err := read(ctx, &out); err != nil {
		return "", fmt.Errorf("%s: %w", flagName, err)
	}
	text, err := textfile.Text(out.data)
	if err != nil {
		return "", fmt.Errorf("%s: %w", flagName, err)
	}

	token := strings.TrimSpace(text)
	if _, err := oidc.Parse(token); err != nil {
		return "", fmt.Errorf("%s: %w", flagName, err)
	}
	return token, nil
}

func (s Source) read(_ context.Context, out io.Writer) error {
	if s.File == "-" {
		_, err := io.Copy(out, os.Stdin) // a socket, or another user's pipe, cannot be opened again
		return err
	}
	f, err := os.Open(s.File)
	if err != nil {
		return errors.Unwrap(err) // without the name
	}
	defer f.Close() //nolint:errcheck // it was only read
	_, err = io.Copy(out, f)
	return err
}

// run gives the command no standard input, which may be meant for the caller.
func (s Source) run(ctx context.Context, out io.Writer) error {
	ctx, cancel := context.WithTimeoutCause(ctx, commandTimeout, fmt.Errorf("no token after %v", commandTimeout))
	defer cancel()
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", s.Command)
	cmd.Dir = s.Dir
	cmd.Stdout = out
	cmd.Stderr = s.Stderr
	cmd.WaitDelay = time.Second
	if err := cmd.Run(); !errors.Is(err, exec.ErrWaitDelay) { // a browser that it started may keep the output open
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

type boundedBuffer struct{ data []byte }

func (b *boundedBuffer) Write(p []byte) (int, error) {
	if len(b.data)+len(p) > maxOutput {
		return 0, fmt.Errorf("the token is longer than %d bytes", oidc.MaxToken)
	}
	b.data = append(b.data, p...)
	return len(p), nil
}
