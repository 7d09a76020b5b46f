//go:build !linux

package term

import "golang.org/x/sys/unix"

// The ioctl requests that read and change a terminal's settings, on macOS and the BSDs.
const (
	getTermios = unix.TIOCGETA
	setTermios = unix.TIOCSETA
)
