package textfile

import (
	"bufio"
	"bytes"
	"io"
	"strings"
	"sync/atomic"

	"golang.org/x/text/encoding"
)

const byteOrderMark = "\ufeff"

// LineReader reads lines from a stream, such as standard input, in the encodings that Text
// accepts. It does not read ahead, so another reader can take over after any line. That rules out
// NewReader, which also waits for three bytes when a user has typed only two.
type LineReader struct {
	r       io.Reader
	started bool
	utf16   encoding.Encoding // nil: UTF-8
	hadBOM  atomic.Bool
}

// NewLineReader returns a LineReader for r.
func NewLineReader(r io.Reader) *LineReader { return &LineReader{r: r} }

// ReadAhead makes reading faster, for a caller that consumes the rest of the stream.
func (l *LineReader) ReadAhead() { l.r = bufio.NewReader(l.r) }

// HadBOM reports whether a UTF-8 byte-order mark was removed from the first line. It may be
// called concurrently with ReadLine.
func (l *LineReader) HadBOM() bool { return l.hadBOM.Load() }

// ReadLine returns the next line as UTF-8, without its line ending. If the line is incomplete,
// it also returns the error of the stream.
func (l *LineReader) ReadLine() (line string, err error) {
	var raw []byte
	for b := make([]byte, 1); err == nil && !l.complete(raw); {
		var n int
		n, err = l.r.Read(b)
		// The first two bytes of the stream determine its encoding.
		if raw = append(raw, b[:n]...); !l.started && len(raw) == 2 {
			l.utf16 = utf16Of(raw)
		}
	}

	line = l.decode(raw)
	if !l.started {
		l.started = true
		l.hadBOM.Store(bytes.HasPrefix(raw, []byte(byteOrderMark)))
		line = strings.TrimPrefix(line, byteOrderMark)
	}

	if !l.complete(raw) {
		return line, err
	}
	return strings.TrimRight(line, "\r\n"), nil
}

func (l *LineReader) complete(raw []byte) bool {
	if l.utf16 == nil {
		return bytes.HasSuffix(raw, []byte("\n"))
	}
	n := len(raw)
	return n > 0 && n%2 == 0 && l.decode(raw[n-2:]) == "\n"
}

func (l *LineReader) decode(raw []byte) string {
	if l.utf16 != nil {
		raw, _ = l.utf16.NewDecoder().Bytes(raw) // it has no errors, only U+FFFD
	}
	return string(raw)
}
