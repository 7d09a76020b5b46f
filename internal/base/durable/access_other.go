//go:build !linux

package durable

import (
	"errors"
	"os"
)

// On other systems, an Access has only the owner, the group and the mode.

func readAttributes(*os.File) (map[string][]byte, error) { return map[string][]byte{}, nil }
func setAttribute(*os.File, string, []byte) error        { return errors.ErrUnsupported }
func removeAttribute(*os.File, string) error             { return errors.ErrUnsupported }
