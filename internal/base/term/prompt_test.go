package term

import (
	"bytes"
	"errors"
	"strings"
	"testing"
)

// A script must use a flag: piping yes into a command confirms nothing.
func TestConfirm_requiresATerminal(t *testing.T) {
	var prompts bytes.Buffer
	err := NewInput(strings.NewReader("yes\n"), &prompts).Confirm("Type yes: ", "pass --yes")
	if !errors.Is(err, ErrNotConfirmed) || !strings.HasSuffix(err.Error(), ": pass --yes") || prompts.Len() > 0 {
		t.Errorf("got %v after the prompt %q", err, &prompts)
	}
}

func TestReadSecret_consecutiveLines(t *testing.T) {
	var prompts bytes.Buffer
	in := NewInput(strings.NewReader("\ufeff first \r\nsecond\n"), &prompts)
	for _, want := range []string{" first ", "second"} {
		if got, err := in.ReadSecret("Password: "); got != want || err != nil {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
}
