//go:build !linux

package listener

import "net"

// limitUnsent leaves the system's socket buffers as they are.
func limitUnsent(net.Conn) {}
