package auth

import (
	"fmt"
	"os"
	"slices"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/preview"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// disablesAuth reports whether a member's plan disables authentication.
func disablesAuth(planned []string) bool { return slices.Contains(planned, "disable authentication") }

// prompt returns the question to ask before the planned steps, or "" if they need none. It reads the member's
// plan, so that it asks about authentication even if the review has failed.
func (a *applyJob) prompt(planned []string) string {
	const disabling = `The file has "authentication: off", but authentication is enabled. To keep it enabled, write "authentication: on".` + "\n"
	disables := disablesAuth(planned)
	irreversible := slices.ContainsFunc(a.review.effect, (*conclavepb.AccessFinding).GetIrreversible)

	switch {
	case disables && irreversible:
		return disabling + "Type yes to disable authentication and apply these changes, which cannot all be undone: "
	case disables:
		return disabling + "Type yes to disable authentication: "
	case irreversible:
		return "Type yes to apply these changes, which cannot all be undone: "
	}
	return ""
}

// confirm asks before a dangerous step, if a person can see the question and answer it.
func (a *applyJob) confirm(planned []string) (asked bool, err error) {
	c := a.s.CLI
	prompt := a.prompt(planned)
	if prompt == "" || c.Bool("yes") {
		return false, nil
	}

	keyboard := c.App.Reader
	screen := c.App.ErrWriter
	pipedByPerson := c.String("file") == "-" && term.IsTerminal(screen)
	if pipedByPerson && disablesAuth(planned) {
		if tty, err := os.Open("/dev/tty"); err == nil {
			defer tty.Close() //nolint:errcheck // it is only read
			keyboard = tty
		}
	}
	if !term.IsInteractive(keyboard) {
		return false, checkUnattended(planned)
	}

	if !term.IsTerminal(screen) {
		tty, _ := os.OpenFile("/dev/tty", os.O_WRONLY, 0)
		if tty == nil { // there is no controlling terminal
			return false, checkUnattended(planned)
		}
		defer tty.Close() //nolint:errcheck // it is not buffered
		screen = tty
	}
	fmt.Fprint(screen, preview.Text(a.s, a.review.effect))
	return true, term.NewInput(keyboard, screen).Confirm(prompt, "pass --yes")
}

// checkUnattended refuses a plan that must not be applied without a confirmation.
func checkUnattended(planned []string) error {
	if !disablesAuth(planned) {
		return nil
	}
	return problem.New("disables-auth", `nothing was changed: the file has "authentication: off", but authentication is enabled`).With(
		problem.Do(`to keep it enabled, write "authentication: on"`),
		problem.Do("to give full access to every client that can connect, pass --yes"),
	)
}
