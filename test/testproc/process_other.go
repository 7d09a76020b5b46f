//go:build !linux

package testproc

import "syscall"

// DieWithParent only gives a child its own process group. Nothing but Linux kills it with its parent.
func DieWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
