package restore

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/internal/base/durable"
)

// download writes the decrypted content of a snapshot to path. It starts again if the store fails.
func download(ctx context.Context, from segment.Reader, name backup.Name, path string) error {
	for failures := 1; ; failures++ {
		err := downloadOnce(ctx, from, name, path)
		if errors.Is(err, fs.ErrNotExist) {
			// An unavailable store can also cause ErrNotExist, so confirm it before treating it as permanent.
			if err = segment.Available(ctx, from.Store); err == nil { // it is available, at least now
				err = downloadOnce(ctx, from, name, path)
			}
		}

		pathErr, ok := errors.AsType[*fs.PathError](err)
		final := err == nil || isPermanent(err)
		diskFailed := ok && pathErr.Path == path
		if final || diskFailed || !segment.Retry(ctx, failures) {
			return err
		}
	}
}

func downloadOnce(ctx context.Context, from segment.Reader, name backup.Name, path string) error {
	body, err := from.Store.OpenObject(ctx, name.String())
	if err != nil {
		return err
	}
	defer body.Close()
	return writePlain(ctx, body, from.KeyFile, path)
}

// writePlain writes a snapshot to path, and decrypts it if it is encrypted.
func writePlain(ctx context.Context, body io.Reader, keyFile, path string) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}

	t := &transfer{ctx: ctx, from: body, to: durable.SyncAsWritten(file)}
	err = t.run(keyFile)
	switch {
	case t.ioErr != nil:
		err = t.ioErr
	case err != nil && !errors.Is(err, backup.ErrNoKey):
		err = fmt.Errorf("%w: %w", errBadSnapshot, err)
	}
	return errors.Join(err, file.Close())
}

// transfer records the errors of the store and of the disk, to distinguish them from damaged content.
type transfer struct {
	ctx   context.Context
	from  io.Reader
	to    io.Writer
	ioErr error
}

func (t *transfer) run(keyFile string) (err error) {
	stored := bufio.NewReaderSize(t, 1<<20)
	var content io.Reader = stored
	if backup.Encrypted(stored) {
		if keyFile == "" {
			return fmt.Errorf("it is %w, and no private key was specified", backup.ErrNoKey)
		}
		if content, err = backup.Decrypt(stored, keyFile); err != nil {
			return err
		}
	}
	_, err = io.Copy(t, content)
	return err
}

func (t *transfer) Read(p []byte) (n int, err error) {
	if err = t.ctx.Err(); err == nil {
		n, err = t.from.Read(p)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		t.ioErr = err
	}
	return n, err
}

func (t *transfer) Write(p []byte) (n int, err error) {
	if n, err = t.to.Write(p); err != nil {
		t.ioErr = err
	}
	return n, err
}
