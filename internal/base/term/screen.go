package term

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode"
	"unicode/utf8"
)

// defaultWidth is assumed for a terminal that does not report its size.
const defaultWidth = 80

// Screen is a terminal that a person reads. It escapes the control characters in everything that
// is written to it, except for newlines and tabs, so that stored data cannot control the terminal.
// Only the functions of this package can send it escape sequences.
type Screen struct {
	out   io.Writer
	width int // 0: that of out
	color bool
}

// Protect returns a Screen for w if w is a terminal, and otherwise w. The screen has colors unless
// NO_COLOR is set or TERM is dumb.
func Protect(w io.Writer) io.Writer {
	if IsScreen(w) || !IsTerminal(w) {
		return w
	}
	return NewScreen(w, 0, os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb")
}

// NewScreen treats any writer as a terminal with the given width.
func NewScreen(w io.Writer, width int, color bool) *Screen {
	return &Screen{out: w, width: width, color: color}
}

// Write writes b with its control characters escaped.
func (s *Screen) Write(b []byte) (int, error) {
	if _, err := io.WriteString(s.out, escape(string(b), "\n\t")); err != nil {
		return 0, err
	}
	return len(b), nil
}

// Unwrap returns the terminal itself.
func (s *Screen) Unwrap() io.Writer { return s.out }

// IsScreen reports whether w writes to a Screen, and so whether output is for a person.
func IsScreen(w io.Writer) bool { return screenOf(w) != nil }

func screenOf(w io.Writer) *Screen {
	for {
		switch v := w.(type) {
		case *Screen:
			return v
		case Wrapper:
			w = v.Unwrap()
		default:
			return nil
		}
	}
}

// Columns returns the width to which output should be fitted, or 0 if w is not a Screen.
func Columns(w io.Writer) int {
	s := screenOf(w)
	if s == nil {
		return 0
	}
	return cmp.Or(s.width, Width(s.out), defaultWidth)
}

// Escape replaces control characters, including newlines and tabs, and invalid UTF-8 with Go's
// escape sequences.
func Escape(s string) string { return escape(s, "") }

// Escapef is fmt.Sprintf with Escape applied to each string operand, so that only the format can start a
// line. Use it for messages that contain names or keys.
func Escapef(format string, operands ...any) string {
	escaped := make([]any, len(operands))
	for i, operand := range operands {
		if s, ok := operand.(string); ok {
			operand = Escape(s)
		}
		escaped[i] = operand
	}
	return fmt.Sprintf(format, escaped...)
}

// Sprintf formats a text that will be written to w: like Escapef for a Screen, and otherwise like
// fmt.Sprintf.
func Sprintf(w io.Writer, format string, operands ...any) string {
	if IsScreen(w) {
		return Escapef(format, operands...)
	}
	return fmt.Sprintf(format, operands...)
}

// Fprintf writes the result of Sprintf.
func Fprintf(w io.Writer, format string, operands ...any) (int, error) {
	return io.WriteString(w, Sprintf(w, format, operands...))
}

// escape is Escape, except for the characters in keep. The characters that encoding/json leaves
// unescaped get the \u form, so that JSON remains valid.
func escape(s, keep string) string {
	var b strings.Builder
	b.Grow(len(s))

	for len(s) > 0 {
		r, size := utf8.DecodeRuneInString(s)
		switch {
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&b, `\x%02x`, s[0])
		case !unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp) || strings.ContainsRune(keep, r):
			b.WriteString(s[:size])
		case r == '\n':
			b.WriteString(`\n`)
		case r == '\r':
			b.WriteString(`\r`)
		case r == '\t':
			b.WriteString(`\t`)
		case r < ' ':
			fmt.Fprintf(&b, `\x%02x`, r)
		default:
			fmt.Fprintf(&b, `\u%04x`, r)
		}
		s = s[size:]
	}
	return b.String()
}

// Color is the emphasis of a text on a Screen. It must never be the only sign of a status.
type Color string

// The colors, as parameters of the terminal's SGR sequence.
const (
	Plain Color = ""
	Good  Color = "32"
	Warn  Color = "33"
	Bad   Color = "31"
	Bold  Color = "1"
	Faint Color = "2"
)

// Text is a string with a color. Only Fprint and Table show the color.
type Text struct {
	Value string
	Color Color
}

// Text returns s in this color.
func (c Color) Text(s string) Text { return Text{s, c} }

// String returns the text without its color.
func (t Text) String() string { return t.Value }

// Fprint writes its operands, with no spaces between them. On a Screen, a Text has its color.
func Fprint(w io.Writer, operands ...any) error {
	var b strings.Builder
	s := screenOf(w)
	for _, operand := range operands {
		text := fmt.Sprint(operand)
		if s != nil {
			text = escape(text, "\n\t")
			if t, ok := operand.(Text); ok && s.color && t.Color != Plain && text != "" {
				text = "\x1b[" + string(t.Color) + "m" + text + "\x1b[0m"
			}
		}
		b.WriteString(text)
	}

	if s != nil {
		w = s.out
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// Clear empties the terminal and moves the cursor to its upper left corner.
func Clear(w io.Writer) { fmt.Fprint(unwrap(w), "\x1b[H\x1b[2J") }
