package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/conclave-kv/conclave/internal/base/outage"
)

const (
	// maxFile bounds a file of keys, credentials or certificates. A setting may name a backup by mistake.
	maxFile = 4 << 20
	// writerWait is how long a pipe may have no writer. pipeWait is how long its writer may take,
	// which may ask for a passphrase.
	writerWait, pipeWait = 2 * time.Second, 2 * time.Minute
	// fileTimeout is how long any other file may take, which may be on a mount that hangs.
	fileTimeout = 10 * time.Second
)

// pipeCache has the content of pipes by path. A pipe can be read once, but a restore needs its key for
// every segment.
var pipeCache sync.Map

// readFile reads a file that a setting names, with limits on its size and on the wait for it.
func readFile(path string) ([]byte, error) {
	info, err := statFile(path)
	if errors.Is(err, outage.ErrHung) {
		return nil, err
	}
	if err == nil && info.Mode()&os.ModeNamedPipe != 0 {
		return readContent(path)
	}
	return outage.Within(context.Background(), fileTimeout, path, func() ([]byte, error) { return readContent(path) })
}

func statFile(path string) (os.FileInfo, error) {
	return outage.Within(context.Background(), fileTimeout, path, func() (os.FileInfo, error) { return os.Stat(path) })
}

func readContent(path string) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // otherwise a named pipe blocks here
	if err != nil {
		return nil, err
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	isPipe := info.Mode()&os.ModeNamedPipe != 0
	start := time.Now()
	_ = f.SetReadDeadline(start.Add(pipeWait)) // regular files have none, and macOS returns EAGAIN instead

	var content bytes.Buffer
	// A regular file takes one pass. A pipe is polled, because it reads as empty until a writer opens it.
	for limited := io.LimitReader(f, maxFile+1); ; time.Sleep(10 * time.Millisecond) {
		_, err := content.ReadFrom(limited)
		cached, isCached := pipeCache.Load(path)
		switch {
		case errors.Is(err, syscall.EAGAIN) && time.Since(start) < pipeWait: // the writer has not finished
		case err != nil:
			return nil, err
		case content.Len() > maxFile:
			return nil, fmt.Errorf("%s is larger than %d MiB", path, maxFile>>20)
		case !isPipe:
			return content.Bytes(), nil
		case content.Len() > 0:
			pipeCache.Store(path, content.Bytes())
			return content.Bytes(), nil
		case isCached:
			return cached.([]byte), nil
		case time.Since(start) > writerWait:
			return nil, fmt.Errorf("%s is a pipe to which nothing was written", path)
		}
	}
}

// checkTokenFile checks the token file of a credentials source, if it has one. minio-go reads it without a limit.
func checkTokenFile(source string) error {
	variable := map[string]string{sourceWebIdentity: envIdentityToken, sourceContainer: "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"}[source]
	path := os.Getenv(variable)
	if path == "" {
		return nil
	}
	if info, err := statFile(path); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s: %s is not a regular file", variable, path)
	}
	if _, err := readFile(path); err != nil {
		return fmt.Errorf("%s: %w", variable, err)
	}
	return nil
}
