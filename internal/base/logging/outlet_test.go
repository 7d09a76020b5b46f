package logging

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

// pipe is an output whose reader may stall or be gone.
type pipe struct {
	stall    chan struct{} // if set, the reader stalls until it is closed
	mu       sync.Mutex
	writeErr error
	short    int // bytes that a failing write still accepts
	text     strings.Builder
}

func (p *pipe) Write(b []byte) (int, error) {
	if p.stall != nil {
		<-p.stall
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.writeErr != nil {
		p.text.Write(b[:p.short])
		return p.short, p.writeErr
	}
	return p.text.Write(b)
}

func (p *pipe) read() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.text.String()
}

// outputTo returns an Output that writes to these pipes instead of files.
func outputTo(pipes ...*pipe) *Output {
	o := &Output{}
	for i, p := range pipes {
		o.sinks = append(o.sinks, o.newSink([]string{"stderr", "stdout"}[i], p))
	}
	return o
}

// lines returns the logged numbers in order. "-N" stands for N dropped lines.
func lines(t *testing.T, text string) (out []string) {
	t.Helper()
	for line := range strings.Lines(text) {
		var l struct {
			N     *int
			Lines int
		}
		if err := json.Unmarshal([]byte(line), &l); err != nil {
			t.Fatalf("%v in %q", err, line)
		}
		if l.N == nil {
			out = append(out, fmt.Sprint(-l.Lines))
		} else {
			out = append(out, fmt.Sprint(*l.N))
		}
	}
	return out
}

// A line is written when the call that logs it returns, so a crash after that does not lose it.
func TestOutput_writesBeforeItReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pipe{}
		log := New(zerolog.InfoLevel, JSON, outputTo(p))
		for i := range 100 {
			log.Info().Int("n", i).Msg("")
			if got := lines(t, p.read()); len(got) != i+1 {
				t.Fatalf("%d lines after %d calls", len(got), i+1)
			}
		}
	})
}

func TestOutput_stalledReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stalled := &pipe{}
		healthy := &pipe{}
		out := outputTo(stalled, healthy)
		log := New(zerolog.InfoLevel, JSON, out)
		log.Info().Int("n", 0).Msg("")

		stalled.stall = make(chan struct{})
		const n = 40
		filler := strings.Repeat("x", maxBufferedBytes/n*2) // half of the lines fit into the buffer
		begin := time.Now()
		for i := 1; i <= n; i++ {
			log.Info().Int("n", i).Str("filler", filler).Msg("")
		}

		if took := time.Since(begin); took > 30*time.Second {
			t.Errorf("a stalled reader held up %d lines for %v", n, took)
		}
		if got := lines(t, healthy.read()); len(got) != n+1 {
			t.Errorf("the other output has %d lines", len(got))
		}

		close(stalled.stall)
		if err := out.Close(); err != nil {
			t.Fatal(err)
		}

		got := lines(t, stalled.read())
		// The last line reports how many of the n+1 lines were dropped.
		kept := len(got) - 1
		if kept < n/3 || kept > n || got[kept] != fmt.Sprint(kept-1-n) {
			t.Errorf("logged %d lines, and the output has %v", n+1, got)
		}
		for i := range kept {
			if got[i] != fmt.Sprint(i) {
				t.Errorf("line %d is %s", i, got[i])
			}
		}
	})
}

func TestOutput_readerGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pipe{}
		healthy := &pipe{}
		log := New(zerolog.InfoLevel, JSON, outputTo(p, healthy))
		log.Info().Int("n", 0).Msg("")

		p.writeErr = errors.New("broken pipe")
		p.short = 5
		log.Info().Int("n", 1).Msg("")
		p.short = 0
		log.Info().Int("n", 2).Msg("")
		p.writeErr = nil
		log.Info().Int("n", 3).Msg("")

		text := p.read()
		// Remove the five bytes that the short write left behind.
		if got := lines(t, strings.Replace(text, "{\"lev\n", "", 1)); fmt.Sprint(got) != "[0 -2 3]" {
			t.Errorf("got the lines %v in %s", got, text)
		}
		if got := healthy.read(); strings.Count(got, "broken pipe") != 1 {
			t.Errorf("the other output got %s", got)
		}
	})
}

// Close does not wait forever, and logging after it does no harm.
func TestOutput_closeStalled(t *testing.T) {
	name := t.TempDir() + "/log"
	out, err := Open([]string{name}, nil)
	if err != nil {
		t.Fatal(err)
	}

	p := &pipe{stall: make(chan struct{})}
	out.sinks[0].out = p
	defer close(p.stall)
	for range 2 {
		if _, err := out.Write([]byte("line\n")); err != nil {
			t.Fatal(err)
		}
	}

	if err := out.Close(); err == nil || !strings.Contains(err.Error(), name) {
		t.Errorf("closed with %v", err)
	}

	if _, err := out.Write([]byte("late\n")); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(name); err != nil {
		t.Error(err)
	}
}

// A log may be a named pipe whose reader opens it late, or closes and reopens it. It is not rotated.
func TestOutput_pipe(t *testing.T) {
	name := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(name, 0o600); err != nil {
		t.Fatal(err)
	}

	opened := make(chan *Output, 1)
	go func() {
		out, err := Open([]string{name}, &Rotation{MaxSize: 1})
		if err != nil {
			t.Error(err)
		}
		opened <- out
	}()

	var out *Output
	select {
	case out = <-opened:
	case <-time.After(30 * time.Second):
		t.Fatal("Open blocks without a reader")
	}

	log := New(zerolog.InfoLevel, JSON, out)
	for i := range 2 {
		log.Info().Int("n", i).Msg("")
		reader, err := os.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		text := make([]byte, 4096)
		n, err := reader.Read(text)
		if got := lines(t, string(text[:n])); err != nil || fmt.Sprint(got) != fmt.Sprint([]int{i}) {
			t.Errorf("reader %d has %v, %v", i, got, err)
		}
		_ = reader.Close()
	}

	if err := out.Close(); err != nil {
		t.Error(err)
	}
	if info, err := os.Stat(name); err != nil || info.Mode()&fs.ModeNamedPipe == 0 {
		t.Errorf("it is %v, %v", info, err)
	}
}
