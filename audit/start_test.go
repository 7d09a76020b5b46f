package audit

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// faultyLog is a file with one complete run, and what its member stores between runs.
type faultyLog struct {
	name        string
	anchors     fakeAnchorStore
	interrupted atomic.Bool
	disk        faultySink    // fails or blocks the writes
	opening     chan struct{} // blocks the opening, unless it is nil
}

// faultyFile writes what its disk accepts.
type faultyFile struct {
	sink
	disk *faultySink
}

func (f faultyFile) Write(lines []byte) (int, error) {
	n, err := f.disk.Write(lines)
	if _, fileErr := f.sink.Write(lines[:n]); fileErr != nil {
		return 0, fileErr
	}
	return n, err
}

func newFaultyLog(t *testing.T) *faultyLog {
	t.Helper()
	u := &faultyLog{}
	u.name, _ = writeLog(t, &u.anchors, "before")
	return u
}

func (u *faultyLog) start(t *testing.T) *Log {
	t.Helper()
	o := options(u.name, &u.anchors)
	o.RetryOpen = true
	o.Interrupted = u.interrupted.Load()
	o.SetInterrupted = u.interrupted.Store

	l, err := openWith(&opener{connect: func() (sink, logTail, error) {
		if u.opening != nil {
			<-u.opening
		}
		s, end, err := openSink(o)
		return faultyFile{s, &u.disk}, end, err
	}}, o)
	testkit.Must(t, err)
	return l
}

// check verifies the file, which must have this many requests, and report a gap or not.
func (u *faultyLog) check(t *testing.T, requests int, gap bool) {
	t.Helper()
	text := strings.Join(linesOf(t, u.name), "") + "\n"
	v, sum := verify(t, u.anchors.anchorsOf, text)
	if len(v.Problems) > 0 || sum.First != 1 || sum.Anchored != sum.Last {
		t.Errorf("%v, %+v", v.Problems, sum)
	}
	if got := len(regexp.MustCompile(`"rpc".*"hash"`).FindAllString(text, -1)); got != requests {
		t.Errorf("got %d requests, want %d", got, requests)
	}
	if strings.Contains(fmt.Sprint(v.Notes), "ran without this log") != gap {
		t.Errorf("got the notes %v, want a gap: %v", v.Notes, gap)
	}
	if u.interrupted.Load() {
		t.Error("the next start would report another gap")
	}
}

// faults break the output, and return the repair.
var faults = map[string]func(*testing.T, *faultyLog) func(){
	"missing": func(t *testing.T, u *faultyLog) func() {
		dir := filepath.Dir(u.name)
		testkit.Must(t, os.Rename(dir, dir+".away"))
		return func() { testkit.Must(t, os.Rename(dir+".away", dir)) }
	},
	"another file": func(t *testing.T, u *faultyLog) func() {
		testkit.Must(t, os.Rename(u.name, u.name+".away"))
		testkit.Must(t, os.WriteFile(u.name, []byte("hello\n"), 0o600))
		return func() {
			if got := linesOf(t, u.name); fmt.Sprint(got) != "[hello]" {
				t.Errorf("the other file has %q", got)
			}
			testkit.Must(t, os.Rename(u.name+".away", u.name))
		}
	},
	"full": func(_ *testing.T, u *faultyLog) func() {
		u.disk.partialWrite = true
		return func() { u.disk.set(nil, false) }
	},
	"open hangs": func(_ *testing.T, u *faultyLog) func() {
		u.opening = make(chan struct{})
		return func() { close(u.opening) }
	},
	"write hangs": func(_ *testing.T, u *faultyLog) func() {
		gate := make(chan struct{})
		u.disk.set(gate, false)
		return func() { close(gate) }
	},
}

// The run in which the fault clears loses nothing. Runs that end before it leave a recorded gap.
func TestOpen_duringAFault(t *testing.T) {
	for name, inject := range faults {
		for _, lostRuns := range []int{0, 2} {
			t.Run(fmt.Sprint(name, "/", lostRuns), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					u := newFaultyLog(t)
					repair := inject(t, u)
					for range lostRuns {
						loseRecord(t, u.start(t))
					}

					l := u.start(t)
					ctx, cancel := context.WithTimeout(t.Context(), time.Minute+time.Millisecond)
					defer cancel()
					if _, err := l.Flush(ctx); err == nil || !l.Failing() || !u.interrupted.Load() {
						t.Errorf("Flush: %v, failing: %v, marked in case of a crash: %v", err, l.Failing(), u.interrupted.Load())
					}

					l.Add(put("queued"))
					repair()
					time.Sleep(time.Minute)
					if l.Failing() {
						t.Error("the log has not resumed")
					}
					closeLog(t, l)
					u.check(t, 2, lostRuns > 0)
				})
			})
		}
	}
}

// loseRecord adds a record to a log whose output fails, and closes it.
func loseRecord(t *testing.T, l *Log) {
	t.Helper()
	l.Add(put("lost"))
	begin := time.Now()
	_ = l.Close(t.Context()) // it may report the fault
	if took := time.Since(begin); took > 3*time.Second || l.Stats().Dropped != 1 {
		t.Errorf("Close took %v: %+v", took, l.Stats())
	}
}

func TestLog_closedDuringAFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newFaultyLog(t)
		l := u.start(t)
		repair := faults["full"](t, u)
		loseRecord(t, l)

		repair()
		closeLog(t, u.start(t))
		u.check(t, 1, true)
	})
}

func TestOpen_onlyTheNewlineIsMissing(t *testing.T) {
	u := newFaultyLog(t)
	u.anchors.heads = nil
	testkit.Must(t, os.WriteFile(u.name, []byte(strings.Join(linesOf(t, u.name), "")), 0o600))
	closeLog(t, u.start(t))
	u.check(t, 1, false)
}

// An operator frees a full disk by deleting or truncating the log.
func TestFileSink_discardedWithinALine(t *testing.T) {
	for _, discard := range []func(string) error{os.Remove, func(name string) error { return os.Truncate(name, 0) }} {
		name := filepath.Join(t.TempDir(), "audit.log")
		s, _, err := openSink(options(name, &fakeAnchorStore{}))
		testkit.Must(t, err)
		_, err = s.Write([]byte("fir"))
		testkit.Must(t, err)

		testkit.Must(t, discard(name))
		n, err := s.Write([]byte("st\nsecond\n"))
		if got := linesOf(t, name); n != 10 || err != nil || fmt.Sprint(got) != "[second]" {
			t.Errorf("wrote %q: %d, %v", got, n, err)
		}
		testkit.Must(t, s.Close())
	}
}
