package term

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/conclave-kv/conclave/internal/base/textfile"
)

// ErrNotConfirmed means that the user did not confirm an action.
var ErrNotConfirmed = errors.New("not confirmed; nothing has changed")

// Input is standard input, read as lines of text. A stream needs exactly one, because its first
// line determines the encoding.
type Input struct {
	*textfile.LineReader
	file    *os.File // nil: the stream is not a file
	prompts io.Writer
}

// NewInput returns an Input that reads from in, and writes its prompts to out.
func NewInput(in io.Reader, out io.Writer) *Input {
	file, _ := in.(*os.File)
	return &Input{LineReader: textfile.NewLineReader(in), file: file, prompts: out}
}

// IsInteractive reports whether in is a terminal that this process can read. Reading would stop a background job.
func IsInteractive(in io.Reader) bool {
	file, isFile := in.(*os.File)
	return isFile && IsTerminal(file) && !inBackground(int(file.Fd()))
}

// Confirm prints prompt and returns ErrNotConfirmed unless the user types yes. Without a
// terminal, it does not prompt, and adds hint to the error.
func (in *Input) Confirm(prompt, hint string) error {
	if in.file == nil || !IsTerminal(in.file) {
		return fmt.Errorf("%w: %s", ErrNotConfirmed, hint)
	}
	fmt.Fprint(in.prompts, prompt)
	if line, _ := in.ReadLine(); line != "yes" {
		return ErrNotConfirmed
	}
	return nil
}

// ReadSecret prompts for one line. A terminal does not echo it.
func (in *Input) ReadSecret(prompt string) (string, error) {
	if in.file != nil {
		if restore, err := disableEcho(in.file); err == nil { // before the user sees the prompt
			defer restore()
		}
		fmt.Fprint(in.prompts, prompt)
		defer fmt.Fprintln(in.prompts)
	}
	return in.ReadLine()
}
