//go:build !linux || race

package tcpconn

import "syscall"

// Other systems have no stable numbers for their calls. And the race detector learns from these
// functions that a write to a socket precedes its read.

func read(fd int, p []byte) (int, error)  { return syscall.Read(fd, p) }
func write(fd int, p []byte) (int, error) { return syscall.Write(fd, p) }
