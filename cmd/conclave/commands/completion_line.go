package commands

import (
	"os"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/conclave-kv/conclave/internal/base/lazy"
)

// partialLine is a shell line up to the cursor, parsed as the shell would, without running anything.
type partialLine struct {
	program       string   // the name under which the binary runs; empty: conclave
	before        []string // the complete words, without the program's name
	current       string   // the last word, up to the cursor
	keptPrefixLen int      // length of the prefix of current that bash keeps; it inserts candidates after that
	quote         byte     // the quote that is open at the cursor, or 0
}

var (
	assignmentPattern = lazy.Regexp(`^[A-Za-z_][A-Za-z0-9_]*=`)
	variablePattern   = lazy.Regexp(`^\$(?:([A-Za-z_][A-Za-z0-9_]*)|\{([A-Za-z_][A-Za-z0-9_]*)\})`)
)

// parsePartialLine parses a line. breaks is bash's COMP_WORDBREAKS. It returns false if only the shell can
// expand the words, or the last word is not an argument of the command.
func parsePartialLine(shell, line, breaks string) (partialLine, bool) {
	var t partialLine
	var word []byte
	var inWord bool    // true even for an empty word such as ""
	var quoteStart int // where in word the quote was opened

	for i := 0; i < len(line); i++ {
		b := line[i]
		next := line[i+1:]
		switch {
		case t.quote != 0 && b == t.quote:
			t.quote = 0
		case b == '\\' && escapes(shell, t.quote, next):
			i++
			if next != "" && next[0] != '\n' {
				word = append(word, next[0])
			}
		case t.quote == '\'':
			word = append(word, b)
		case b == '$' && next != "" && !strings.ContainsRune(" \t\"/", rune(next[0])):
			value, length, ok := expandVariable(line[i:])
			if !ok {
				return t, false
			}
			word = append(word, value...)
			i += length - 1
		case b == '`':
			return t, false
		case t.quote != 0:
			word = append(word, b)
		case strings.IndexByte(" \t\n", b) >= 0:
			if inWord {
				t.before = append(t.before, string(word))
			}
			word = nil
			inWord = false
			t.keptPrefixLen = 0
			continue
		case b == '\'' || b == '"':
			t.quote = b
			quoteStart = len(word)
		case strings.IndexByte("<>|&;()", b) >= 0:
			return t, false
		case b == '~' && !inWord && (next == "" || next[0] == '/'):
			home, err := os.UserHomeDir()
			if err != nil {
				return t, false
			}
			word = append(word, home...)
		default:
			word = append(word, b)
			if strings.IndexByte(breaks, b) >= 0 {
				t.keptPrefixLen = len(word)
			}
		}
		inWord = true
	}

	if t.quote != 0 {
		t.keptPrefixLen = quoteStart
	}

	// Skip the variable assignments before the program's name.
	for len(t.before) > 0 && assignmentPattern().MatchString(t.before[0]) {
		t.before = t.before[1:]
	}
	if len(t.before) == 0 {
		return t, false
	}

	t.before = t.before[1:]
	t.current = string(word)
	return t, true
}

// expandVariable returns the value of the $NAME or ${NAME} that begins text, and the length of that reference.
func expandVariable(text string) (value string, length int, ok bool) {
	m := variablePattern().FindStringSubmatch(text)
	if m == nil {
		return "", 0, false
	}
	value, ok = os.LookupEnv(m[1] + m[2])
	return value, len(m[0]), ok
}

// escapes reports whether the shell treats a backslash before next as an escape character, inside the given quote.
func escapes(shell string, quote byte, next string) bool {
	switch {
	case quote == 0 || next == "":
		return quote != '\''
	case quote == '"':
		return strings.IndexByte("\"\\$`\n", next[0]) >= 0
	}
	return shell == "fish" && (next[0] == '\'' || next[0] == '\\')
}

// quoted escapes text so that bash reads it unchanged, after an open quote or without one. It
// returns false if that is impossible.
func quoted(text string, quote byte) (string, bool) {
	if quote == '\'' {
		return text, !strings.Contains(text, "'")
	}
	var b strings.Builder
	for _, r := range text {
		switch {
		case quote == '"' && r == '!': // history expansion, and bash would keep a backslash
			return "", false
		case quote == '"' && strings.ContainsRune("\"\\$`", r), quote == 0 && needsEscape(r):
			b.WriteByte('\\')
		}
		b.WriteRune(r)
	}
	return b.String(), true
}

// needsEscape reports whether bash may interpret a character outside quotes.
func needsEscape(r rune) bool {
	alphanumeric := unicode.IsLetter(r) || unicode.IsDigit(r)
	return r < utf8.RuneSelf && !alphanumeric && !strings.ContainsRune("-_./:=@%+,", r)
}
