package term

import (
	"fmt"
	"io"
	"os"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/sys/unix"
)

// Wrapper is a writer that observes or filters another one.
type Wrapper interface{ Unwrap() io.Writer }

var _ Wrapper = (*Screen)(nil)

// unwrap returns the stream behind all wrappers.
func unwrap(w io.Writer) io.Writer {
	if outer, ok := w.(Wrapper); ok {
		return unwrap(outer.Unwrap())
	}
	return w
}

// IsTerminal reports whether w is a terminal.
func IsTerminal(w io.Writer) bool {
	f, ok := unwrap(w).(*os.File)
	if !ok {
		return false
	}
	conn, err := f.SyscallConn() // Fd would put the file in blocking mode
	if err != nil {
		return false
	}
	failed := conn.Control(func(fd uintptr) { _, err = unix.IoctlGetTermios(int(fd), getTermios) })
	return failed == nil && err == nil
}

// IsPrintable reports whether a terminal displays s unchanged, on one line.
func IsPrintable(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) })
}

// Redraw replaces the current line. It truncates text, because a wrapped line cannot be erased.
func Redraw(out io.Writer, text string) {
	text = Escape(text)
	if width := Width(out); width > 0 && len(text) >= width {
		text = strings.ToValidUTF8(text[:width-1], "")
	}
	fmt.Fprint(unwrap(out), "\r"+text+"\x1b[K")
}
