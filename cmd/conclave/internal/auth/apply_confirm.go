package auth

import (
	"fmt"
	"os"
	"slices"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/preview"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// confirm asks before a step that cannot be undone, if a person can see the question and answer it.
func (a *applyJob) confirm() (asked bool, err error) {
	c := a.s.CLI
	irreversible := slices.ContainsFunc(a.review.effect, (*conclavepb.AccessFinding).GetIrreversible)
	if !irreversible || c.Bool("yes") || !term.IsInteractive(c.App.Reader) {
		return false, nil
	}
	screen := c.App.ErrWriter
	if !term.IsTerminal(screen) {
		tty, _ := os.OpenFile("/dev/tty", os.O_WRONLY, 0)
		if tty == nil { // there is no controlling terminal
			return false, nil
		}
		defer tty.Close() //nolint:errcheck // it is not buffered
		screen = tty
	}
	fmt.Fprint(screen, preview.Text(a.s, a.review.effect))
	const prompt = "Type yes to apply these changes, which cannot all be undone: "
	return true, term.NewInput(c.App.Reader, screen).Confirm(prompt, "pass --yes")
}
