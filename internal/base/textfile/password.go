package textfile

import (
	"fmt"
	"io"
	"os"
	"strings"
)

// maxPasswordFile is far more than the 72 bytes that a password can have.
const maxPasswordFile = 1024

// ReadPassword returns the only line of a file. Spaces are part of the password.
func ReadPassword(path string) (string, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close() //nolint:errcheck // it was only read

	data, err := io.ReadAll(io.LimitReader(file, maxPasswordFile))
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	text, err := Text(data)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}

	password := strings.TrimRight(text, "\n")
	if password == "" || strings.Contains(password, "\n") {
		return "", fmt.Errorf("%s must contain a password, on a single line", path)
	}
	return password, nil
}
