//go:build !linux

package durable

import "errors"

// renameNew is a system call of Linux.
func renameNew(_, _ string) error { return errors.ErrUnsupported }
