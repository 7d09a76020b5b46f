package keys

import (
	"slices"
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"

	"github.com/conclave-kv/conclave/client/revert"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/base/textfile"
)

// visibleDiff compares two results of valueLines. It quotes the lines in which a reader could miss the difference.
func visibleDiff(before, after []string) []revert.Line {
	lines := revert.Diff(foldFinalNewline(before, after), foldFinalNewline(after, before))
	// A removed line is ambiguous if it was not merely moved, and an added one looks like it; and vice versa.
	texts := map[revert.Line]bool{}
	appearances := map[revert.Line]bool{}
	for _, line := range lines {
		texts[line] = true
		appearances[revert.Line{Mark: line.Mark, Text: visualForm(line.Text)}] = true
	}

	opposite := map[byte]byte{'-': '+', '+': '-'}
	for i, line := range lines {
		oppositeMark, changed := opposite[line.Mark]
		moved := texts[revert.Line{Mark: oppositeMark, Text: line.Text}]
		if changed && !moved && appearances[revert.Line{Mark: oppositeMark, Text: visualForm(line.Text)}] {
			lines[i].Text = strconv.QuoteToASCII(line.Text)
		} else {
			lines[i].Text = visibleLine(line.Text)
		}
	}
	return lines
}

// foldFinalNewline removes the empty line after a final newline. The newline becomes part of the last line,
// unless the other value exists and ends with one too.
func foldFinalNewline(lines, other []string) []string {
	hasNewline := func(lines []string) bool { return len(lines) > 1 && lines[len(lines)-1] == "" }
	if !hasNewline(lines) {
		return lines
	}
	lines = slices.Clone(lines[:len(lines)-1])
	if !hasNewline(other) {
		lines[len(lines)-1] += "\n"
	}
	return lines
}

// visibleLine quotes a line that has control characters, or ends with white space.
func visibleLine(line string) string {
	if !term.IsPrintable(strings.ReplaceAll(line, "\t", "")) || strings.TrimRight(line, " \t") != line {
		return strconv.Quote(line)
	}
	return line
}

// lookalikes replaces the most common Cyrillic and Greek letters that look like Latin ones.
var lookalikes = strings.NewReplacer(
	"\u0430", "a", "\u0441", "c", "\u0435", "e", "\u0456", "i", "\u043e", "o", "\u0440", "p", "\u0445", "x", "\u0443", "y",
	"\u0410", "A", "\u0412", "B", "\u0421", "C", "\u0415", "E", "\u041d", "H", "\u041a", "K", "\u041c", "M", "\u041e", "O",
	"\u0420", "P", "\u0422", "T", "\u0425", "X", "\u03bf", "o", "\u039f", "O",
)

// visualForm returns the same text for lines that look alike.
func visualForm(line string) string {
	line = lookalikes.Replace(textfile.Plain(norm.NFKC.String(visibleLine(line))))
	blank := func(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Variation_Selector, r) }
	return strings.Join(strings.FieldsFunc(line, blank), " ")
}
