package textfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

const byteOrderMark = "\ufeff"

// byteOrder is the order of the two bytes of a UTF-16 code unit.
type byteOrder interface {
	binary.ByteOrder
	binary.AppendByteOrder
}

// utf16Order recognizes UTF-16 by its byte-order mark, or by the zero byte of a first character
// in ASCII. It returns nil for any other encoding.
func utf16Order(data []byte) byteOrder {
	switch {
	case len(data) < 2:
		return nil
	case data[0] == 0xff && data[1] == 0xfe, data[0] != 0 && data[1] == 0:
		return binary.LittleEndian
	case data[0] == 0xfe && data[1] == 0xff, data[0] == 0 && data[1] != 0:
		return binary.BigEndian
	}
	return nil
}

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// Text returns a file's content as UTF-8 without a byte-order mark, with \n at the ends of
// lines. Bytes of other encodings stay as they are, because they are harmless in a comment.
func Text(data []byte) string {
	return lineEnds.Replace(strings.TrimPrefix(decode(data, utf16Order(data)), byteOrderMark))
}

// decode converts UTF-16 to UTF-8. With a nil order, it returns data unchanged.
func decode(data []byte, order byteOrder) string {
	if order == nil {
		return string(data)
	}
	units := make([]uint16, len(data)/2)
	for i := range units {
		units[i] = order.Uint16(data[2*i:])
	}
	return string(utf16.Decode(units))
}

// Tidy is Text without blanks and invisible characters around each line. Line numbers stay the same.
func Tidy(data []byte) string { return eachLine(Text(data), strings.TrimFunc) }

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

// CheckEncoding returns an error if the content is neither valid UTF-8 nor complete UTF-16.
func CheckEncoding(data []byte) error {
	if utf16Order(data) != nil && len(data)%2 != 0 {
		return errors.New("the file is truncated UTF-16: save it as UTF-8")
	}
	for i, line := range strings.Split(Text(data), "\n") {
		for at, r := range line {
			if r == utf8.RuneError && !strings.HasPrefix(line[at:], "\ufffd") {
				return fmt.Errorf("line %d, character %d: byte 0x%02x is not valid UTF-8: save the file as UTF-8", i+1, utf8.RuneCountInString(line[:at])+1, line[at])
			}
		}
	}
	return nil
}

// EncodeAppend returns the bytes that append text to a file with this content, in the file's encoding.
func EncodeAppend(content []byte, text string) []byte {
	order := utf16Order(content)
	if order == nil {
		return []byte(text)
	}
	var out []byte
	if len(content)%2 != 0 { // an interrupted write: complete its last character
		out = order.AppendUint16(nil, '\n')[1:]
	}
	for _, unit := range utf16.Encode([]rune(text)) {
		out = order.AppendUint16(out, unit)
	}
	return out
}

// Secrets returns the values that a file with one secret may stand for, without duplicates. The
// caller tries them in order. The first is the exact content without its final line ends, because
// any byte may be part of a secret. The others undo, step by step, what an editor may have done.
func Secrets(data []byte) []string {
	text := Text(data)
	return distinct(append([]string{string(bytes.TrimRight(data, "\r\n"))}, variants(strings.Trim(text, "\n"))...))
}

// SecretLines is Secrets for a file with one secret on each line. The exact lines come first, with
// those that only look empty last among them. count is the number of secrets, 0 for an empty file.
func SecretLines(data []byte) (values []string, count int) {
	var blank []string
	for line := range bytes.Lines(data) {
		exact := string(bytes.TrimRight(line, "\r\n"))
		switch {
		case exact == "":
		case strings.TrimFunc(withoutUTF16.Replace(exact), isBlank) == "":
			blank = append(blank, exact)
		default:
			values = append(values, exact)
		}
	}

	count = max(len(values), min(len(blank), 1))
	values = append(values, blank...)
	for line := range strings.SplitSeq(Text(data), "\n") {
		values = append(values, variants(line)...)
	}
	return distinct(values), count
}

// withoutUTF16 removes what UTF-16 adds to an empty line.
var withoutUTF16 = strings.NewReplacer("\xff\xfe", "", "\xfe\xff", "", "\x00", "")

// variants returns text unchanged, then trimmed, and then also with pasted characters replaced.
func variants(text string) []string {
	trimmed := strings.TrimFunc(text, isBlank)
	return []string{text, trimmed, Plain(trimmed)}
}

// distinct removes duplicates and empty strings, and keeps the order.
func distinct(values []string) []string {
	seen := map[string]bool{"": true}
	return slices.DeleteFunc(values, func(v string) bool {
		repeated := seen[v]
		seen[v] = true
		return repeated
	})
}
