package textfile

import (
	"bufio"
	"bytes"
	"io"
	"strings"
	"sync/atomic"
)

// LineReader reads lines from a stream, such as standard input, in the encodings that Text
// accepts. It does not read ahead, so another reader can take over after any line.
type LineReader struct {
	r       io.Reader
	started bool
	order   byteOrder // nil: UTF-8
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
			l.order = utf16Order(raw)
		}
	}

	line = decode(raw, l.order)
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
	n := len(raw)
	if l.order == nil {
		return n > 0 && raw[n-1] == '\n'
	}
	return n > 0 && n%2 == 0 && l.order.Uint16(raw[n-2:]) == '\n'
}
