package durable

import (
	"errors"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// maxAttribute is Linux's limit for the value of an extended attribute, and for the list of their names.
const maxAttribute = 64 << 10

// ofContent are the attributes that sign or depend on a file's content, and so do not apply to its successor.
var ofContent = []string{"security.ima", "security.evm", "security.capability"}

func readAttributes(f *os.File) (map[string][]byte, error) {
	buf := make([]byte, maxAttribute)
	n, err := unix.Flistxattr(int(f.Fd()), buf)
	if errors.Is(err, errors.ErrUnsupported) {
		return map[string][]byte{}, nil
	} else if err != nil {
		return nil, err
	}

	attributes := map[string][]byte{}
	for name := range strings.SplitSeq(string(buf[:n]), "\x00") {
		if name == "" || slices.Contains(ofContent, name) {
			continue
		}

		size, err := unix.Fgetxattr(int(f.Fd()), name, buf)
		if err == nil {
			attributes[name] = slices.Clone(buf[:size])
		} else if decidesAccess(name) && !errors.Is(err, unix.ENODATA) {
			return nil, err
		}
	}
	return attributes, nil
}

func setAttribute(f *os.File, name string, value []byte) error {
	return unix.Fsetxattr(int(f.Fd()), name, value, 0)
}

func removeAttribute(f *os.File, name string) error { return unix.Fremovexattr(int(f.Fd()), name) }
