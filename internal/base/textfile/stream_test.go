package textfile

import (
	"bytes"
	"errors"
	"io"
	"testing"
)

func TestLineReader_encodings(t *testing.T) {
	const text = "\n上 a\rb\r\n\nlast" // in UTF-16, 上 contains the byte of a newline
	le := []byte{0xff, 0xfe}
	be := []byte{0xfe, 0xff}

	for name, content := range map[string][]byte{
		"UTF-8":     []byte(text),
		"UTF-8 BOM": []byte(byteOrderMark + text),
		"UTF-16LE":  append(le, EncodeAppend(le, text)...),
		"UTF-16BE":  append(be, EncodeAppend(be, text)...),
	} {
		l := NewLineReader(bytes.NewReader(content))
		for _, want := range []string{"", "上 a\rb", ""} {
			if got, err := l.ReadLine(); got != want || err != nil {
				t.Errorf("%s: got %q, %v; want %q", name, got, err, want)
			}
		}

		l.ReadAhead()
		if got, err := l.ReadLine(); got != "last" || !errors.Is(err, io.EOF) {
			t.Errorf("%s: the incomplete line is %q, %v", name, got, err)
		}
		if l.HadBOM() != (name == "UTF-8 BOM") {
			t.Errorf("%s: HadBOM is %v", name, l.HadBOM())
		}
	}
}

// The value of a put may follow a password on standard input.
func TestLineReader_leavesTheRest(t *testing.T) {
	stream := bytes.NewBufferString("password\nvalue")
	if _, err := NewLineReader(stream).ReadLine(); err != nil || stream.String() != "value" {
		t.Errorf("%q is left, %v", stream, err)
	}
}
