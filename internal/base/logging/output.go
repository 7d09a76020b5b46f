package logging

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/outage"
)

// Output writes the log of a process to all of --log-outputs. Write is safe for concurrent use,
// and each line reaches every output whole. An output that stalls or fails delays nobody: it
// misses lines, and later gets a line that says how many.
type Output struct {
	mu     sync.Mutex
	sinks  []*sink
	files  map[*sink]io.Closer
	format Format
	color  bool // text may have colors
}

// Open opens the outputs named by --log-outputs: stderr, stdout, default (stderr, alone) or
// files, which are created with mode 0600 and appended to. No names at all mean stderr; a name
// given twice counts once. If rotation is not nil, it says how files are rotated. From then on,
// the process survives when the reader of its stderr or stdout ends.
func Open(names []string, rotation *Rotation) (*Output, error) {
	o, err := OpenLazily(names, rotation)
	if err != nil {
		return nil, err
	}

	for _, out := range o.sinks {
		if file, ok := out.out.(*outputFile); ok {
			if err := file.open(); err != nil {
				return nil, errors.Join(err, o.Close())
			}
		}
	}
	return o, nil
}

// OpenLazily is like Open, but checks only the names. A file that cannot be opened is treated like one that
// cannot be written: the failure is reported, and the next line tries again.
func OpenLazily(names []string, rotation *Rotation) (*Output, error) {
	ignoreSIGPIPE()
	if slices.Contains(names, "default") && len(names) > 1 {
		return nil, fmt.Errorf("--log-outputs %q: default cannot be combined with other outputs; use stderr instead", strings.Join(names, ","))
	}
	if len(names) == 0 {
		names = []string{"default"}
	}

	o := &Output{files: map[*sink]io.Closer{}, color: DefaultFormat(names) == Text && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"}
	for i, name := range names {
		if slices.Contains(names[:i], name) {
			continue
		}
		if err := o.add(name, rotation); err != nil {
			return nil, errors.Join(err, o.Close())
		}
	}
	return o, nil
}

// ignoreSIGPIPE makes a write to a broken stdout or stderr pipe return an error. By default the process would die
// of SIGPIPE, which systemd treats as a clean exit. The signal is caught rather than ignored, because child processes
// inherit ignored signals.
var ignoreSIGPIPE = sync.OnceFunc(func() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) })

func (o *Output) add(name string, rotation *Rotation) error {
	switch name {
	case "default", "stderr":
		o.sinks = append(o.sinks, o.newSink(name, os.Stderr))
	case "stdout":
		o.sinks = append(o.sinks, o.newSink(name, os.Stdout))
	case "systemd/journal":
		return fmt.Errorf("--log-outputs %q: use stderr, which systemd's journal collects from a unit", name)
	case "":
		return errors.New("--log-outputs contains an empty name; use stderr, stdout or a file name")
	default:
		f := &outputFile{name: name, rotation: rotation}
		file := o.newSink(name, f)
		o.files[file] = f
		o.sinks = append(o.sinks, file)
	}
	return nil
}

func (o *Output) newSink(name string, out io.Writer) *sink {
	return &sink{name: name, out: out, droppedWarning: o.droppedWarning, onError: o.reportFailure}
}

// Write writes one line to every output. It waits for outputs only as long as they keep up, and
// never fails.
func (o *Output) Write(line []byte) (int, error) {
	o.mu.Lock()
	outlets := o.sinks
	o.mu.Unlock()

	written := make([]<-chan struct{}, len(outlets))
	for i, out := range outlets {
		written[i] = out.add(line)
	}

	timer := time.NewTimer(writeTimeout)
	defer timer.Stop()
	for i, out := range outlets {
		if written[i] != nil && !out.await(written[i], timer.C) {
			timer.Reset(0) // all outputs share one deadline
		}
	}
	return len(line), nil
}

// Failing returns the names of the outputs whose last write has failed or is blocked. It also retries them in the
// background, so that a repair is noticed although nothing is logged.
func (o *Output) Failing() (names []string) {
	o.mu.Lock()
	outlets := o.sinks
	o.mu.Unlock()

	for _, out := range outlets {
		if out.failing.Load() {
			names = append(names, out.name)
			out.add(nil)
		}
	}
	return names
}

// droppedWarning formats the warning about dropped lines.
func (o *Output) droppedWarning(lines uint64) []byte {
	return o.line(func(log zerolog.Logger) {
		log.Warn().Uint64("lines", lines).Msg("dropped log lines because the output was blocked")
	})
}

// reportFailure reports to the other outputs, and to stderr, that one fails.
func (o *Output) reportFailure(name string, err error) {
	line := o.line(func(log zerolog.Logger) {
		log.Error().Err(err).Str("output", name).Msg("failed to write to a log output; continuing with the other outputs")
	})

	o.mu.Lock()
	outlets := o.sinks
	o.mu.Unlock()

	stderrCovered := isStderr(name)
	for _, out := range outlets {
		if out.name != name {
			out.add(line)
			stderrCovered = stderrCovered || isStderr(out.name)
		}
	}
	if !stderrCovered {
		o.newSink("stderr", os.Stderr).add(line)
	}
}

func isStderr(name string) bool { return name == "stderr" || name == "default" }

// line returns what emit logs, in the format of this Output.
func (o *Output) line(emit func(zerolog.Logger)) []byte {
	var b bytes.Buffer
	o.mu.Lock()
	format := o.format
	o.mu.Unlock()
	emit(New(zerolog.InfoLevel, format, &b))
	return b.Bytes()
}

// Close waits at most a second for waiting lines, and about as long for each file to close. stderr and stdout stay
// open, and later lines reach only them.
func (o *Output) Close() error {
	o.mu.Lock()
	outlets := o.sinks
	o.sinks = slices.DeleteFunc(slices.Clone(outlets), func(out *sink) bool { return o.files[out] != nil })
	o.mu.Unlock()

	timer := time.NewTimer(closeTimeout)
	defer timer.Stop()
	var errs []error
	for _, out := range outlets {
		done := out.await(out.drained(), timer.C)
		if !done {
			timer.Reset(0) // all outputs share one deadline
		}
		file := o.files[out]
		switch {
		case file == nil:
		case done:
			errs = append(errs, outage.Run(closeTimeout, out.name, file.Close))
		default:
			errs = append(errs, fmt.Errorf("log output %s is blocked", out.name))
		}
	}
	return errors.Join(errs...)
}
