package term

import (
	"fmt"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/lazy"
)

// ShellQuote returns a word in the form in which a POSIX shell reads it unchanged.
func ShellQuote(word string) string {
	special := func(r rune) bool {
		return !strings.ContainsRune("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./:,=@%+", r)
	}
	if word != "" && !strings.ContainsFunc(word, special) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// notPlain matches what needs an escape within $'...', and the hexadecimal digits that could extend that escape.
var notPlain = lazy.Regexp(`[^ -&(-[\]-~][0-9a-fA-F]*`)

// ShellJoin returns words as a command line to paste. Control characters do not survive a terminal, so a word
// with one is written as $'...', which bash, zsh and POSIX.1-2024 define.
func ShellJoin(words []string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = ShellQuote(word)
		if !IsPrintable(word) {
			quoted[i] = "$'" + notPlain().ReplaceAllStringFunc(word, func(s string) string {
				return strings.ReplaceAll(fmt.Sprintf(" % x", s), " ", `\x`)
			}) + "'"
		}
	}
	return strings.Join(quoted, " ")
}
