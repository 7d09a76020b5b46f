package textfile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	xunicode "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// ErrNUL means that a file has a NUL byte, which no text has.
var ErrNUL = errors.New("the file has a NUL byte, so it is binary, or UTF-16 without a byte-order mark: specify a text file in UTF-8")

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// newDecoder passes invalid UTF-8 on, where x/text's UTF-8 decoder would replace it silently.
func newDecoder() transform.Transformer { return xunicode.BOMOverride(transform.Nop) }

// NewReader decodes a file that need not fit in memory, unless it is UTF-16: only Check notices what the decoder
// replaces in that. The caller must refuse NUL and invalid UTF-8.
func NewReader(r io.Reader) (io.Reader, error) {
	buffered := bufio.NewReader(r)
	if mark, _ := buffered.Peek(2); utf16Of(mark) == nil { // an error recurs at the next read
		return transform.NewReader(buffered, newDecoder()), nil
	}

	data, err := io.ReadAll(buffered)
	if err != nil {
		return nil, err
	}
	text, err := Text(data)
	return strings.NewReader(text), err
}

func decode(data []byte) string {
	text, _, _ := transform.Bytes(newDecoder(), data) // it has no errors, only U+FFFD
	return lineEnds.Replace(string(text))
}

// Text returns a file's content as UTF-8 without a byte-order mark, with \n at the ends of lines.
// It refuses content that is not text.
func Text(data []byte) (string, error) {
	if err := Check(data); err != nil {
		return "", err
	}
	return decode(data), nil
}

// Unchecked is Text for content that is verified in another way, such as a key with a checksum. A
// stored key must open despite a comment in another encoding, or a write that a crash cut off.
func Unchecked(data []byte) string {
	return strings.TrimSuffix(decode(data), "\ufffd") // half of a UTF-16 code unit
}

// Check returns an error if the content has a NUL, or is not valid in its encoding.
func Check(data []byte) error {
	text := decode(data)
	if strings.Contains(text, "\x00") {
		return ErrNUL
	}

	isUTF16 := utf16Of(data) != nil
	for i, line := range strings.Split(text, "\n") {
		for at, r := range line {
			switch {
			case r != utf8.RuneError:
			case isUTF16:
				return fmt.Errorf("%s: the file is not valid UTF-16: save it as UTF-8", position(i, line[:at]))
			case !strings.HasPrefix(line[at:], "\ufffd"):
				return fmt.Errorf("%s: byte 0x%02x is not valid UTF-8: save the file as UTF-8", position(i, line[:at]), line[at])
			}
		}
	}
	return nil
}

// position names the character that follows before, in the line with this index.
func position(index int, before string) string {
	return fmt.Sprintf("line %d, character %d", index+1, utf8.RuneCountInString(before)+1)
}

// Tidy removes blanks and invisible characters around each line. Line numbers stay the same.
func Tidy(text string) string { return eachLine(text, strings.TrimFunc) }

// TrimEnds removes blanks and invisible characters at the end of each line, and keeps the indentation.
func TrimEnds(text string) string { return eachLine(text, strings.TrimRightFunc) }

func eachLine(text string, trim func(string, func(rune) bool) string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		lines[i] = trim(line, isBlank)
	}
	return strings.Join(lines, "\n")
}

// isBlank reports whether a reader sees nothing of r.
func isBlank(r rune) bool { return unicode.IsSpace(r) || IsInvisible(r) }

// utf16Of returns the UTF-16 encoding that a byte-order mark declares, or nil. BOMOverride does not reveal its choice.
func utf16Of(data []byte) encoding.Encoding {
	switch {
	case bytes.HasPrefix(data, []byte("\xff\xfe")):
		return xunicode.UTF16(xunicode.LittleEndian, xunicode.IgnoreBOM)
	case bytes.HasPrefix(data, []byte("\xfe\xff")):
		return xunicode.UTF16(xunicode.BigEndian, xunicode.IgnoreBOM)
	}
	return nil
}

// EncodeAppend returns the bytes that append text to a file with this content, in the file's encoding.
func EncodeAppend(content []byte, text string) []byte {
	utf16 := utf16Of(content)
	if utf16 == nil {
		return []byte(text)
	}

	// If a write was interrupted within a code unit, the second half of a line end completes it.
	encoded, _ := utf16.NewEncoder().Bytes([]byte("\n" + text)) // UTF-16 has every character
	if len(content)%2 != 0 {
		return encoded[1:]
	}
	return encoded[2:]
}
