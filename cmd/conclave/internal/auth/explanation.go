package auth

import (
	"errors"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// explanation collects the result of auth explain.
type explanation struct {
	user     string
	disabled bool // authentication
	text     strings.Builder
}

// print prints the result, and returns outcome: nil, errNotAllowed, or the error that prevented a
// result.
func (e *explanation) print(c *cli.Context, outcome error) error {
	if outcome != nil && !errors.Is(outcome, errNotAllowed) && session.WantsJSON(c) {
		return outcome
	}
	text := e.text.String()
	return errors.Join(outcome, session.PrintResult(c, text, session.Fields{"user": e.user, "allowed": outcome == nil, "permissions_enforced": !e.disabled, "explanation": textLines(text)}))
}

// textLines splits text into lines without indentation.
func textLines(text string) []string {
	list := []string{}
	for line := range strings.Lines(text) {
		list = append(list, strings.TrimSpace(line))
	}
	return list
}
