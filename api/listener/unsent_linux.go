package listener

import (
	"net"
	"syscall"
)

const (
	// tcpNotSentLowat is TCP_NOTSENT_LOWAT of linux/tcp.h, which package syscall lacks.
	tcpNotSentLowat = 25
	// maxUnsent is how many bytes may wait in a socket, besides those that are on their way to the client.
	maxUnsent = 64 << 10
)

// limitUnsent keeps the kernel from buffering megabytes for a client that reads slowly. They would count against
// the memory limit, and a write would block for so long that the client seems to have stopped.
func limitUnsent(c net.Conn) {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) { // the connection also works without the option
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpNotSentLowat, maxUnsent)
	})
}
