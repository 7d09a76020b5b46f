package term

import (
	"cmp"
	"io"
	"strings"
	"unicode"

	"github.com/conclave-kv/conclave/internal/base/lazy"
)

// wide contains the characters that take two columns: East Asian scripts and emoji.
var wide = &unicode.RangeTable{
	R16: []unicode.Range16{
		{Lo: 0x1100, Hi: 0x115f, Stride: 1},
		{Lo: 0x2e80, Hi: 0xa4cf, Stride: 1},
		{Lo: 0xac00, Hi: 0xd7a3, Stride: 1},
		{Lo: 0xf900, Hi: 0xfaff, Stride: 1},
		{Lo: 0xff01, Hi: 0xff60, Stride: 1},
	},
	R32: []unicode.Range32{{Lo: 0x1f300, Hi: 0x1faff, Stride: 1}, {Lo: 0x20000, Hi: 0x3fffd, Stride: 1}},
}

// textWidth returns the number of columns that s takes.
func textWidth(s string) (n int) {
	for _, r := range s {
		switch {
		case unicode.In(r, unicode.Mn, unicode.Me, unicode.Cf): // combining marks and format characters have no width
		case unicode.Is(wide, r):
			n += 2
		default:
			n++
		}
	}
	return n
}

// wrap breaks text into lines of at most width columns, at spaces and newlines. It never splits a
// word or a text in double quotes, so that URLs, IDs and commands can be copied. With a width of 0
// or less, only newlines break.
func wrap(text string, width int) (lines []string) {
	for paragraph := range strings.SplitSeq(text, "\n") {
		line := ""
		for i, word := range words(paragraph) {
			switch {
			case i == 0:
				line = word
			case width > 0 && word != "" && strings.TrimSpace(line) != "" && textWidth(line)+1+textWidth(word) > width:
				lines = append(lines, strings.TrimRight(line, " "))
				line = word
			default:
				line += " " + word
			}
		}
		lines = append(lines, line)
	}
	return lines
}

// words splits text at the spaces that are not between a pair of double quotes.
func words(text string) (list []string) {
	start := 0
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"':
			i += strings.IndexByte(text[i+1:], '"') + 1 // skip to the closing quote, if there is one
		case ' ':
			list = append(list, text[start:i])
			start = i + 1
		}
	}
	return append(list, text[start:])
}

// Paragraph writes label and then text, which is wrapped on a Screen. Further lines are indented
// by the width of the label, so the label includes its trailing space.
func Paragraph(w io.Writer, label, text Text) error {
	indent := textWidth(label.Value)
	if IsScreen(w) {
		text.Value = escape(text.Value, "\n")
	}
	var operands []any
	for _, line := range wrap(text.Value, Columns(w)-indent) {
		operands = append(operands, label, text.Color.Text(line), "\n")
		label = Plain.Text(strings.Repeat(" ", indent))
	}
	return Fprint(w, operands...)
}

// columnStart matches a line of a list up to its second column.
var columnStart = lazy.Regexp(`^ +\S.*?  +`)

// Fit wraps the lines of text that are wider than width. Their continuations are indented by hang, or like the line if
// that is indented. In a list of two columns, they are aligned with the second one; if that would leave less than half
// of the width, the second column moves below the first.
func Fit(text string, width, hang int) string {
	var out []string
	for line := range strings.SplitSeq(text, "\n") {
		body := strings.TrimLeft(line, " ")
		head := cmp.Or(columnStart().FindString(line), line[:len(line)-len(body)])
		body = line[len(head):]
		if textWidth(line) <= width {
			out = append(out, line)
			continue
		}

		if textWidth(head) > width/2 {
			out = append(out, strings.TrimRight(head, " "))
			head = "        "
		}

		indent := cmp.Or(textWidth(head), hang)
		first := wrap(body, width-textWidth(head))[0]
		out = append(out, head+first)
		if body = strings.TrimLeft(body[len(first):], " "); body != "" {
			for _, next := range wrap(body, width-indent) {
				out = append(out, strings.Repeat(" ", indent)+next)
			}
		}
	}
	return strings.Join(out, "\n")
}
