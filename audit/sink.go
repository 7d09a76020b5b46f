package audit

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/logging"
)

// The values of Options.Output that are not files.
const (
	Stdout = "-"
	syslog = "syslog"
)

// IsFile reports whether an output is a file.
func IsFile(output string) bool { return output != Stdout && output != syslog && output != "" }

// errNotAuditLog means that the file contains something else.
var errNotAuditLog = errors.New("the file does not contain audit records; specify another file")

// errNotFile means that the output is a pipe, a device or a socket. The log reads the end of its
// file first, and those have none.
var errNotFile = errors.New("pipes, devices and sockets are not supported; specify a file, or - for standard output")

// sink is an output for lines. One goroutine at a time calls Write, with whole lines, or with the
// rest of those that it did not write. n counts the bytes that need not be passed again. Another
// goroutine calls Sync.
type sink interface {
	Write(lines []byte) (n int, err error)
	// Rotated reports whether Write has begun a new file since the last call.
	Rotated() bool
	Sync() error
	Close() error
}

// logTail says how an output ends.
type logTail struct {
	Head
	isFile bool // the output is a file, so earlier records can be read
	torn   bool // the last line is truncated
}

func openSink(o Options) (sink, logTail, error) {
	switch o.Output {
	case Stdout:
		return streamSink{os.Stdout}, logTail{}, nil
	case syslog:
		s, err := dialSyslog()
		return s, logTail{}, err
	}

	if err := checkFile(o.Output); err != nil {
		return nil, logTail{}, err
	}
	file, err := logging.OpenFile(o.Output, o.Rotation)
	if err != nil {
		return nil, logTail{}, err
	}

	e, err := findTail(o.Output, file)
	if err != nil {
		return nil, logTail{}, errors.Join(err, file.Close())
	}
	return &fileSink{File: file, midLine: e.torn}, e, nil
}

// Check returns why Open would fail for an output, as far as that shows without changing or locking it.
func Check(output string) error {
	switch output {
	case Stdout:
		return nil
	case syslog:
		s, err := dialSyslog()
		if err != nil {
			return err
		}
		return s.Close()
	}

	if err := cmp.Or(checkFile(output), logging.CheckWritable(output), logging.CheckSpace(output, minStartBytes)); err != nil {
		return err
	}
	raw, err := readTail(output)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	_, err = lastRecord(raw)
	return err
}

// minStartBytes is about the length of the shortest start event.
const minStartBytes = 280

// checkFile returns an error if name exists and is not a file. It accepts the null device, which behaves
// like an empty file.
func checkFile(name string) error {
	info, err := os.Stat(name)
	if err != nil || info.Mode().IsRegular() || info.IsDir() {
		return nil // opening it reports the error
	}
	if null, err := os.Stat(os.DevNull); err == nil && os.SameFile(info, null) {
		return nil
	}
	return errNotFile
}

// streamSink is an output that keeps nothing.
type streamSink struct{ io.Writer }

func (streamSink) Rotated() bool { return false }
func (streamSink) Sync() error   { return nil }
func (streamSink) Close() error  { return nil }

// fileSink is a file that is rotated between lines only.
type fileSink struct {
	*logging.File
	midLine   bool // the last line was written in part
	rotations int  // number of rotations at the last call of Rotated
}

func (s *fileSink) Write(lines []byte) (n int, err error) {
	if s.midLine {
		n, err = s.Append(lines)
	} else {
		n, err = s.File.Write(lines)
	}
	if n > 0 {
		s.midLine = lines[n-1] != '\n'
	}
	return n, err
}

func (s *fileSink) Rotated() bool {
	before := s.rotations
	s.rotations = s.Rotations()
	return s.rotations != before
}

// maxTailBytes is how many bytes at the end of a file are searched for its last record. No line is
// that long.
const maxTailBytes = 1 << 20

// findTail finds the last record of a log. If the file is empty, that is in the newest rotated one.
func findTail(name string, file *logging.File) (logTail, error) {
	raw, err := readTail(name)
	if err != nil {
		return logTail{}, err
	}
	if len(raw) == 0 {
		old, err := file.Old()
		if err != nil || len(old) == 0 {
			return logTail{isFile: true}, err
		}
		if raw, err = readTail(old[0]); err != nil {
			return logTail{}, err
		}
		e, err := lastRecord(raw)
		e.torn = false // a rotated file is never appended to
		return e, err
	}
	return lastRecord(raw)
}

// lastRecord finds the last record in the end of a file. It ignores a cut line after it.
func lastRecord(raw []byte) (logTail, error) {
	e := logTail{isFile: true}
	complete := raw[:bytes.LastIndexByte(raw, '\n')+1]
	e.torn = len(complete) < len(raw)

	// A line that lacks only its newline becomes a record when the log continues.
	if l, ok := parseLine(raw[len(complete):]); ok {
		e.Head = Head{Seq: l.Seq, Hash: l.hash}
		return e, nil
	}

	// Try the complete lines, last first.
	for unparsed := complete; len(unparsed) > 0; {
		unparsed = unparsed[:len(unparsed)-1]
		start := bytes.LastIndexByte(unparsed, '\n') + 1
		if l, ok := parseLine(unparsed[start:]); ok {
			e.Head = Head{Seq: l.Seq, Hash: l.hash}
			return e, nil
		}
		unparsed = unparsed[:start]
	}

	// Only the first record can be torn without a record before it. A crash may leave zeros.
	fragment := bytes.Trim(raw, "\x00")
	if len(complete) > 0 || !bytes.HasPrefix([]byte(linePrefix), fragment[:min(len(fragment), len(linePrefix))]) {
		return e, errNotAuditLog
	}
	return e, nil
}

// readTail reads the last maxTailBytes bytes of a file.
func readTail(name string) ([]byte, error) {
	f, err := OpenRecords(name)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // it was only read

	if s, ok := f.(io.Seeker); ok {
		// On FUSE, a seek to the end waits for a write that hangs, and the process can then not even be killed.
		if info, err := os.Stat(name); err == nil {
			_, _ = s.Seek(max(0, info.Size()-maxTailBytes), io.SeekStart)
		}
		return io.ReadAll(f)
	}

	// A compressed file cannot seek: read all of it, and keep the end.
	var window []byte
	buf := make([]byte, maxTailBytes)
	for {
		n, err := io.ReadFull(f, buf)
		window = append(window, buf[:n]...)
		window = window[max(0, len(window)-maxTailBytes):]
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return window, nil
		case err != nil:
			return nil, err
		}
	}
}

// OpenRecords opens an audit log file, and decompresses it if its name ends in .gz.
func OpenRecords(name string) (io.ReadCloser, error) {
	f, err := os.Open(name)
	if err != nil || !strings.HasSuffix(name, ".gz") {
		return f, err
	}
	zip, err := gzip.NewReader(bufio.NewReader(f))
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return gzipReadCloser{zip, f}, nil
}

// gzipReadCloser reads from a decompressor, and closes the underlying file.
type gzipReadCloser struct {
	io.Reader
	io.Closer
}
