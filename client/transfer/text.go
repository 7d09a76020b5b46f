package transfer

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/conclave-kv/conclave/internal/base/textfile"
)

func isText(s string) bool { return utf8.ValidString(s) && !strings.Contains(s, "\x00") }

func decodeBase64(text string) (string, error) {
	data, err := base64.StdEncoding.DecodeString(strings.ReplaceAll(text, " ", ""))
	return string(data), err
}

// readText reads a whole file as UTF-8.
func readText(in io.Reader) (string, error) {
	data, err := io.ReadAll(in)
	if err != nil {
		return "", err
	}
	return textfile.Text(data)
}

// A textStream passes on JSON, and counts its lines. It fails at what encoding/json would silently replace with
// U+FFFD: invalid UTF-8, and half of a surrogate pair.
type textStream struct {
	in       *bufio.Reader
	checked  int // bytes at the start of in
	newlines int // in what Read has returned
}

// streamText is readText for a file that need not fit in memory.
func streamText(in io.Reader) (*textStream, error) {
	decoded, err := textfile.NewReader(in)
	if err != nil {
		return nil, err
	}
	return &textStream{in: bufio.NewReader(decoded)}, nil
}

func (t *textStream) Read(p []byte) (int, error) {
	if t.checked == 0 {
		if err := t.checkBuffer(); err != nil {
			return 0, err
		}
	}

	n, err := t.in.Read(p[:min(len(p), t.checked)])
	t.checked -= n
	t.newlines += countNewlines(p[:n])
	return n, err
}

// checkBuffer fills the buffer, and checks it up to the first character that is invalid, or complete only in the next call.
func (t *textStream) checkBuffer() error {
	data, err := peek(t.in, t.in.Size())
	if err != nil {
		return err
	}
	if len(data) == 0 {
		return io.EOF
	}

	end := len(data)
	if end == t.in.Size() { // more may follow
		end -= pairSize
	}
	for t.checked < end && err == nil {
		var size int
		size, err = characterSize(data[t.checked:])
		t.checked += size
	}

	if t.checked == 0 {
		return fmt.Errorf("line %d: %w", t.newlines+1, err)
	}
	return nil
}

// The sizes of JSON's escapes for one and for two units of UTF-16.
const (
	unitSize = len(`\u0000`)
	pairSize = 2 * unitSize
)

// characterSize returns the size of the first character in JSON. The decoder reports invalid escapes.
func characterSize(data []byte) (int, error) {
	r, size := utf8.DecodeRune(data)
	switch {
	case r == 0:
		return 0, textfile.ErrNUL
	case r == utf8.RuneError && size == 1:
		return 0, fmt.Errorf("byte 0x%02x is not valid UTF-8: save the file as UTF-8", data[0])
	case r != '\\':
		return size, nil
	case bytes.HasPrefix(data, []byte(`\\`)):
		return 2, nil
	case !utf16.IsSurrogate(escapedUnit(data)):
		return 1, nil
	case utf16.DecodeRune(escapedUnit(data), escapedUnit(data[unitSize:])) == utf8.RuneError:
		return 0, fmt.Errorf("%s is half of a surrogate pair, and stands for no character: add the other half, or remove it", data[:unitSize])
	}
	return pairSize, nil
}

// escapedUnit returns the value of the escape \uXXXX at the start of data, or 0 if there is none.
func escapedUnit(data []byte) rune {
	if len(data) < unitSize || !bytes.HasPrefix(data, []byte(`\u`)) {
		return 0
	}
	unit, _ := strconv.ParseUint(string(data[len(`\u`):unitSize]), 16, 16) // 0 if it is invalid
	return rune(unit)
}

func countNewlines(data []byte) int { return bytes.Count(data, []byte("\n")) }

// peek returns the next n bytes, or fewer at the end of the file.
func peek(in *bufio.Reader, n int) ([]byte, error) {
	data, err := in.Peek(n)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return data, err
}

// A limitedReader fails after maxSize bytes. It repeats its first error, because a terminal reports its end only once.
type limitedReader struct {
	in   io.Reader
	size int
	err  error
}

func (l *limitedReader) Read(p []byte) (n int, _ error) {
	if l.err == nil {
		n, l.err = l.in.Read(p)
	}
	if l.size += n; l.size > maxSize {
		l.err = errTooLarge
	}
	return n, l.err
}

// A sizeCheck discards what is written, and fails after maxSize bytes.
type sizeCheck struct{ size int }

func (c *sizeCheck) Write(p []byte) (int, error) {
	if c.size += len(p); c.size > maxSize {
		return 0, errTooLarge
	}
	return len(p), nil
}
