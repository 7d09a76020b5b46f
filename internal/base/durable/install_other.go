//go:build !linux

package durable

import "errors"

// renameNoReplace is a system call of Linux.
func renameNoReplace(_, _ string) error { return errors.ErrUnsupported }
