package typed

import "github.com/conclave-kv/conclave/internal/base/textfile"

// IsOdd reports whether a character was probably pasted by accident.
//
// Deprecated: use FindOdd.
func IsOdd(r rune) bool { return textfile.IsTypographic(r) }

// Advice names such a character and says what to type instead.
//
// Deprecated: it is internal to conclave and has no replacement.
func Advice(r rune) string { return textfile.Advice(r) }

// Plain replaces such characters with the ordinary ones that they resemble.
//
// Deprecated: it is internal to conclave and has no replacement.
func Plain(s string) string { return textfile.Plain(s) }

// RuneAt returns the character that starts at byte i of s, and false for a negative i.
//
// Deprecated: use utf8.DecodeRuneInString.
func RuneAt(s string, i int) (rune, bool) { return textfile.RuneAt(s, i) }
