package auth

import (
	"errors"
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

var errNoPassword = errors.New("no password provided: enter it at a terminal, or pass it on standard input with --interactive=false")

// newPassword reads a password for a user: twice, or without --interactive once
// and without a question.
func newPassword(c *cli.Context, user string) (string, error) {
	if c.Bool("dry-run") { // the effect does not depend on it
		return "", nil
	}
	if !c.Bool("interactive") {
		line, err := session.Stdin(c).ReadLine()
		if err != nil && line == "" {
			return "", errors.New("no password on standard input")
		}
		return line, nil
	}

	first, err := session.PromptSecret(c, fmt.Sprintf("Password of %s: ", user))
	switch {
	case err != nil && first == "":
		return "", errNoPassword
	case first == "":
		return "", errors.New("empty password")
	}

	again, err := session.PromptSecret(c, fmt.Sprintf("Type password of %s again for confirmation: ", user))
	switch {
	case err != nil && again == "":
		return "", errNoPassword
	case first != again:
		return "", errors.New("given passwords are different")
	}
	return first, nil
}
