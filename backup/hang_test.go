package backup

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/conclave-kv/conclave/internal/base/outage"
)

// A write that stalls is abandoned, and every operation reports that until the directory responds again.
func TestDirectory_hangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		d := directory{path: t.TempDir()}
		from := strings.NewReader("backup")
		err := d.guardWrite(ctx, from, func(_ context.Context, from io.Reader) error {
			time.Sleep(time.Hour)
			_, err := io.ReadAll(from)
			return err
		})
		_, listErr := d.List(ctx)
		_, openErr := d.Open(ctx, sample)
		for operation, err := range map[string]error{
			"stalled write": err, "list": listErr, "open": openErr, "delete": d.Delete(ctx, sample), "probe": d.probe(ctx, sample),
			"put": d.Put(ctx, sample, from, 6), "put object": d.PutObject(ctx, "conclave-a", from, 6),
		} {
			if !errors.Is(err, outage.ErrHung) {
				t.Errorf("%s: %v", operation, err)
			}
		}

		time.Sleep(time.Hour)
		if err := d.Put(ctx, sample, from, 6); err != nil {
			t.Fatal(err)
		}
		stored, err := d.Open(ctx, sample)
		if err != nil {
			t.Fatal(err)
		}
		defer stored.Close()
		if err := iotest.TestReader(stored, []byte("backup")); err != nil {
			t.Errorf("the abandoned write must leave the reader alone: %v", err)
		}
	})
}

func TestDirectory_slowIsNotHung(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from := strings.NewReader("backup")
		slow := readerFunc(func(p []byte) (int, error) {
			time.Sleep(dirStallTimeout / 2)
			return from.Read(p[:1])
		})
		if err := (directory{path: t.TempDir()}).Put(t.Context(), sample, slow, 6); err != nil {
			t.Error(err)
		}
	})
}

// Otherwise each attempt would leave a process behind.
func TestCommand_childIgnoresTermination(t *testing.T) {
	fifo := filepath.Join(t.TempDir(), "fifo")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	result := make(chan error, 1)
	go func() {
		line := "(trap '' TERM; exec >" + fifo + "; sleep 20; echo survived) & wait"
		result <- command{line}.Put(ctx, sample, strings.NewReader("backup"), 6)
	}()

	child, err := os.Open(fifo)
	if err != nil {
		t.Fatal(err)
	}
	defer child.Close()
	cancel()
	if output, err := io.ReadAll(child); err != nil || len(output) > 0 {
		t.Errorf("the child printed %q, %v", output, err)
	}
	if err := <-result; err == nil {
		t.Error("the canceled command counts as a backup")
	}
}
