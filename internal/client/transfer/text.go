package transfer

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"strings"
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
	return textfile.Text(data), textfile.CheckEncoding(data)
}

// A textStream counts lines, and fails at invalid UTF-8, which encoding/json would silently replace.
type textStream struct {
	in       *bufio.Reader
	newlines int // in what Read has returned
}

// streamText is readText for a file that need not fit in memory, unless it is UTF-16.
func streamText(in io.Reader) (*textStream, error) {
	const byteOrderMark = "\ufeff"
	buffered := bufio.NewReader(in)
	head, err := peek(buffered, utf8.UTFMax)
	switch {
	case err != nil:
	case bytes.HasPrefix(head, []byte(byteOrderMark)):
		_, err = buffered.Discard(len(byteOrderMark))
	case bytes.Contains(head, []byte{0}): // half of an ASCII character in UTF-16
		var text string
		text, err = readText(buffered)
		buffered = bufio.NewReader(strings.NewReader(text))
	}
	return &textStream{in: buffered}, err
}

// Read returns whole characters, so p must have room for one.
func (t *textStream) Read(p []byte) (n int, err error) {
	data, err := peek(t.in, min(len(p), t.in.Size()))
	if err != nil {
		return 0, err
	}

	for n < len(data) {
		r, size := utf8.DecodeRune(data[n:])
		if r == utf8.RuneError && size == 1 { // invalid, or complete only in the next call
			break
		}
		n += size
	}
	if n == 0 && len(data) > 0 {
		return 0, fmt.Errorf("line %d: byte 0x%02x is not valid UTF-8: save the file as UTF-8", t.newlines+1, data[0])
	} else if n == 0 {
		return 0, io.EOF
	}

	t.newlines += countNewlines(data[:n])
	return t.in.Read(p[:n])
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
