package textfile

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

// In any encoding, line numbers stay, an appended line can be read, and the exact secret is tried first.
func FuzzText(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	for _, seed := range []string{"a: \u201cb\u201d\r\n  c\u00a0\n", "\ufeffsecret\n", "\xff\xfea\x00\r\x00\n\x00", "\x00a\x00\n", "\x1f\x8b\x08\x00", "-----BEGIN X-----\n"} {
		f.Add([]byte(seed))
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		text := Unchecked(data)
		if strings.Contains(text, "\r") || strings.Count(Tidy(text), "\n") != strings.Count(text, "\n") {
			t.Errorf("read as %q, and tidied to %q", text, Tidy(text))
		}
		if checked, err := Text(data); err == nil && (!utf8.ValidString(checked) || strings.Contains(checked, "\x00")) {
			t.Errorf("accepted as %q", checked)
		}
		if more := Unchecked(slices.Concat(data, EncodeAppend(data, "\nadded\n"))); len(data) >= 2 && !strings.HasSuffix(more, "\nadded\n") {
			t.Errorf("with another line: %q", more)
		}

		if exact := strings.TrimRight(string(data), "\r\n"); exact != "" && Secrets(data)[0] != exact {
			t.Errorf("secrets %q", Secrets(data))
		}
		if values, n := SecretLines(data); (n > 0 && len(values) == 0) || slices.Contains(values, "") {
			t.Errorf("%d secrets: %q", n, values)
		}
		if Explain(data, errors.New("rejected")) == nil {
			t.Error("the error is lost")
		}
	})
}
