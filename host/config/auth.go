package config

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/conclave-kv/conclave/auth/token"
)

// defaultAuthToken is the meaning of an empty AuthToken.
const defaultAuthToken = "simple"

// JWT returns how to sign tokens, or nil for random tokens.
func JWT(c Config) (*token.JWT, error) {
	value := cmp.Or(c.AuthToken, defaultAuthToken)
	j, err := token.Parse(value)
	if err != nil {
		return nil, fmt.Errorf("--auth-token %q: %w", value, err)
	}
	return j, nil
}

// maxPasswordBytes is how many bytes of a password bcrypt uses.
const maxPasswordBytes = 72

// CheckPassword returns an error unless a member with this configuration accepts a new password.
func CheckPassword(c Config, password string) error {
	if least := max(int(c.AuthMinPasswordLength), 1); len(password) < least || len(password) > maxPasswordBytes {
		return fmt.Errorf("it must be %d to %d bytes long", least, maxPasswordBytes)
	}
	return nil
}

func (c Config) validateAuth() error {
	if c.RootPassword != "" && c.FirstState != "" {
		return errors.New("ETCD_ROOT_PASSWORD and --first-state are mutually exclusive: unset the variable, and give root a password-file in the file")
	}
	if c.AuthMinPasswordLength > maxPasswordBytes {
		return fmt.Errorf("--auth-min-password-length=%d would reject every password; the maximum length is %d bytes", c.AuthMinPasswordLength, maxPasswordBytes)
	}
	_, err := JWT(c)
	return err
}
