package exit

import (
	"github.com/conclave-kv/conclave/internal/base/lazy"
)

// goErrors rewrite the error texts of Go's libraries, which name functions and types that mean
// nothing to a user. They work on text, because many such errors arrive from a member.
var goErrors = []struct {
	pattern lazy.Pattern
	with    string
}{
	{lazy.Regexp(`rpc error: code = \w+ desc = `), ""},
	{lazy.Regexp(`strconv\.\w+: parsing ("(?:[^"\\]|\\.)*"): invalid syntax`), "$1 is not a valid number"},
	{lazy.Regexp(`strconv\.\w+: parsing ("(?:[^"\\]|\\.)*"): value out of range`), "$1 is out of range"},
	{lazy.Regexp(`json: cannot unmarshal (\w+)(?: \S+)? into Go struct field \w*\.(\S+) of type (?:struct \{[^}]*\}|[\w.*\[\]]+)`), `unexpected $1 in field "$2"`},
	{lazy.Regexp(`json: cannot unmarshal (\w+)(?: \S+)? into Go value of type (?:struct \{[^}]*\}|[\w.*\[\]]+)`), "unexpected JSON $1"},
	{lazy.Regexp(`invalid character ('.+?') looking for beginning of (value|object key string)`), "invalid JSON at $1"},
	{lazy.Regexp(`(^|: |\()(?:x509|json|tls): `), "$1"},
}

// Readable returns the text of an error for a user.
func Readable(err error) string {
	text := err.Error()
	for _, e := range goErrors {
		text = e.pattern().ReplaceAllString(text, e.with)
	}
	return text
}
