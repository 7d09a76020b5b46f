package testproc

import "syscall"

// DieWithParent returns the attributes of a child that the kernel kills if its parent dies. The child has
// its own process group, so a terminal's Ctrl-C reaches only the parent.
func DieWithParent() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
