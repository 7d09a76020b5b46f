//go:build !linux

package faultdisk

import "errors"

// detach fails: only Linux has lazy unmounts.
func detach(string) error { return errors.ErrUnsupported }
