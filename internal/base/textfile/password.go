package textfile

import (
	"cmp"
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
	if err := cmp.Or(err, CheckEncoding(data)); err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	password := strings.TrimRight(Text(data), "\n")
	// A crash can leave a file of NUL bytes, which bcrypt hashes like the empty password.
	if strings.Trim(password, "\x00") == "" || strings.Contains(password, "\n") {
		return "", fmt.Errorf("%s must contain a password, on a single line", path)
	}
	return password, nil
}
