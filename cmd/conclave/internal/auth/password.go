package auth

import (
	"errors"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/base/textfile"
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
		return line, checkPasswordText(line)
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
	return first, checkPasswordText(first)
}

// checkPasswordText refuses a password that nobody could type, such as one in UTF-16 without a byte-order mark.
func checkPasswordText(password string) error {
	if err := textfile.Check([]byte(password)); err != nil {
		return fmt.Errorf("the password on standard input: %w", err)
	}
	return nil
}

// firstPassword is newPassword for a user that is to be added.
func firstPassword(c *cli.Context, user string) (string, error) {
	password, err := newPassword(c, user)
	if err != nil || c.Bool("dry-run") { // a dry run has read none
		return "", err
	}
	return password, checkFirstPassword(user, password)
}

// emptyPassword is the code of the refusal of checkFirstPassword.
const emptyPassword problem.Code = "empty-password"

// checkFirstPassword refuses to add a user with an empty password.
func checkFirstPassword(user, password string) error {
	if !isEmptyPassword(password) {
		return nil
	}
	return problem.New(emptyPassword, "cannot add user %q: the password is empty, so anybody could log in with that name", user).With(
		problem.Do("specify a password, and check for an unset variable"),
		problem.Do("for a user who logs in only with a certificate, specify the name alone, and add --no-password"),
	)
}

// isEmptyPassword reports whether bcrypt takes a password for the empty one, as it does any number of NUL bytes.
func isEmptyPassword(password string) bool { return strings.Trim(password, "\x00") == "" }
