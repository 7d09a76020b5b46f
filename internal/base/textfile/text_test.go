package textfile

import (
	"io"
	"strings"
	"testing"
)

func TestText_encodings(t *testing.T) {
	for name, content := range map[string]string{
		"UTF-8":             "ö\r\n",
		"UTF-8 with a mark": "\ufeffö\r\n",
		"UTF-16LE":          "\xff\xfe\xf6\x00\r\x00\n\x00",
		"UTF-16BE":          "\xfe\xff\x00\xf6\x00\r\x00\n",
	} {
		if got, err := Text([]byte(content)); got != "ö\n" || err != nil {
			t.Errorf("%s: got %q, %v", name, got, err)
		}

		stream, err := NewReader(strings.NewReader(content))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(stream); strings.TrimSpace(string(got)) != "ö" || err != nil {
			t.Errorf("%s as a stream: got %q, %v", name, got, err)
		}
	}

	if got, err := Text([]byte("\ufffd")); got != "\ufffd" || err != nil {
		t.Errorf("a replacement character in UTF-8: got %q, %v", got, err)
	}
}

func TestText_refusesWhatIsNotText(t *testing.T) {
	for name, c := range map[string]struct{ content, want string }{
		"UTF-16 without a mark":    {"a\x00\n\x00", "NUL byte"},
		"UTF-16 appended to UTF-8": {"a\nb\x00\n\x00", "NUL byte"},
		"UTF-32":                   {"\xff\xfe\x00\x00a\x00\x00\x00", "NUL byte"},
		"Latin-1":                  {"a\nö\xf6", "line 2, character 2: byte 0xf6 is not valid UTF-8"},
		"Latin-1 after a mark":     {"\ufeff\xf6", "line 1, character 1: byte 0xf6 is not valid UTF-8"},
		"truncated UTF-16":         {"\xff\xfea\x00b", "line 1, character 2: the file is not valid UTF-16"},
		"half of a surrogate pair": {"\xff\xfe\x3d\xd8a\x00", "line 1, character 1: the file is not valid UTF-16"},
	} {
		if got, err := Text([]byte(c.content)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, c.want)
		}
	}
}
