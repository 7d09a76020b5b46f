//go:build !linux

package main

import (
	"errors"
	"os"
	"syscall"
)

// dieWithParent has no help from the kernel on other systems. The bench needs Linux's /proc for
// CPU times anyway.
func dieWithParent() *syscall.SysProcAttr { return nil }

func uncache(*os.File) error { return errors.New("-cold needs Linux") }
