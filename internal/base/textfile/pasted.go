package textfile

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/conclave-kv/conclave/internal/base/lazy"
)

// Web pages, word processors and chat programs replace characters of the
// commands and files that people copy from them. A program then reads another name,
// or none. This file finds such characters and says what to type.

// pastedKind is a class of typographic characters that replace the same ASCII text.
type pastedKind struct {
	name, remedy string
	// plain is the character that a reader sees in its place.
	plain string
	runes string
}

var pastedKinds = []pastedKind{
	{"a curly quote", `type a straight one (")`, `"`, "\u201c\u201d\u201e\u201f\u2033"},
	{"a curly quote", "type a straight one (')", "'", "\u2018\u2019\u201a\u201b\u2032"},
	{"a typographic dash", "type a hyphen (-)", "-", "\u2010\u2011\u2012\u2013\u2015\u2212\ufe58\ufe63\uff0d"},
	{"a long dash", "type two hyphens (--)", "--", "\u2014"},
	{"an invisible character", "delete it", "", "\u00ad\u180e\u200b\u200c\u200d\u200e\u200f\u202a\u202b\u202c\u202d\u202e\u2060\u2061\u2062\u2063\u2064\ufeff"},
	{"a non-breaking space", "type a plain space, or none", " ", "\u00a0\u202f\u2007"},
}

// otherSpace covers the Unicode spaces that pastedKinds does not list.
var otherSpace = pastedKind{name: "a special Unicode space", remedy: "type a plain space, or none", plain: " "}

// pastedRune returns the class of r, and whether it has one.
func pastedRune(r rune) (pastedKind, bool) {
	if r <= unicode.MaxASCII {
		return pastedKind{}, false
	}
	for _, k := range pastedKinds {
		if strings.ContainsRune(k.runes, r) {
			return k, true
		}
	}
	return otherSpace, unicode.Is(unicode.Zs, r)
}

// IsTypographic reports whether r is a typographic quote, dash or space, or an invisible character.
func IsTypographic(r rune) bool {
	_, ok := pastedRune(r)
	return ok
}

// Advice names the character and says what to type instead.
func Advice(r rune) string {
	k, _ := pastedRune(r)
	return fmt.Sprintf("%s (U+%04X), probably pasted from a document: %s", k.name, r, k.remedy)
}

// Plain returns the text with the ordinary characters that it looks like.
func Plain(s string) string {
	if !strings.ContainsFunc(s, IsTypographic) {
		return s
	}
	var out strings.Builder
	for _, r := range s {
		if k, ok := pastedRune(r); ok {
			out.WriteString(k.plain)
		} else {
			out.WriteRune(r)
		}
	}
	return out.String()
}

// RuneAt returns the character that begins at byte i of s. ok is false for a negative i.
func RuneAt(s string, i int) (rune, bool) {
	if i < 0 {
		return 0, false
	}
	for _, r := range s[i:] {
		return r, true
	}
	return 0, false
}

// IsInvisible reports whether r is an invisible character, such as a zero-width space.
func IsInvisible(r rune) bool {
	k, ok := pastedRune(r)
	return ok && k.plain == ""
}

// TypographicEdge finds a pasted character that is not meant as part of a value: a curly quote at its
// start, or a special space or invisible character at either end.
func TypographicEdge(value string) (rune, bool) {
	first, _ := utf8.DecodeRuneInString(value)
	if k, ok := pastedRune(first); ok && !strings.HasPrefix(k.plain, "-") {
		return first, true
	}
	last, _ := utf8.DecodeLastRuneInString(value)
	return last, IsTypographic(last) && isBlank(last)
}

// comment may match a # inside of quotes, too. At worst that hides a finding.
var comment = lazy.Regexp(`(^|[\s\p{Zs}])#.*`)

// WithoutComment returns a line without the comment that a # begins.
func WithoutComment(line string) string { return comment().ReplaceAllString(line, "") }

// Explain returns why content could not be parsed: it is not text, or has a pasted character outside of
// comments. Otherwise it returns the parser's error.
func Explain(data []byte, parseErr error) error {
	text, err := Text(data)
	if err != nil {
		return err
	}

	for i, line := range strings.Split(text, "\n") {
		line = WithoutComment(line)
		at := strings.IndexFunc(line, IsTypographic)
		if r, found := RuneAt(line, at); found {
			return fmt.Errorf("%s: %s", position(i, line[:at]), Advice(r))
		}
	}
	return parseErr
}
