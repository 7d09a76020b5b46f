//go:build linux

package slowhost

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	tunDevice     = "/dev/net/tun"
	interfaceName = "wan"
	mtu           = 1500
)

// subnet is reserved for documentation (RFC 5737).
var subnet = netip.MustParsePrefix("192.0.2.0/24")

// Host is a network namespace and a disk.
type Host struct {
	Addr netip.Addr
	Disk Disk

	calls  chan func()
	closed <-chan struct{}
	tun    *os.File
	routes map[netip.Addr]*route // by destination
}

// Do calls f on the host's thread. The sockets that f opens and the processes that it starts belong
// to the host. Other calls wait meanwhile.
func (h *Host) Do(f func() error) error {
	result := make(chan error, 1)
	select {
	case h.calls <- func() { result <- f() }:
		return <-result
	case <-h.closed:
		return net.ErrClosed
	}
}

// serveCalls never unlocks its thread, so that no other goroutine inherits the namespace and the filter.
func (h *Host) serveCalls() {
	runtime.LockOSThread()
	for {
		select {
		case call := <-h.calls:
			call()
		case <-h.closed:
			return
		}
	}
}

// setUp turns the calling thread into the host.
func (h *Host) setUp() (err error) {
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("create a network namespace: %w", err)
	}
	if h.tun, err = openTun(); err != nil {
		return fmt.Errorf("create a tun device: %w", err)
	}

	commands := []string{
		"link set lo up",
		fmt.Sprintf("address add %s/32 dev %s", h.Addr, interfaceName),
		fmt.Sprintf("link set %s mtu %d txqueuelen %d up", interfaceName, mtu, maxPackets),
		// CUBIC is the default of Linux. This machine may use BBR, which hardly reacts to loss.
		fmt.Sprintf("route add %s dev %s congctl cubic", subnet, interfaceName),
	}
	ip := exec.Command("ip", "-batch", "-")
	ip.Stdin = strings.NewReader(strings.Join(commands, "\n"))
	if out, err := ip.CombinedOutput(); err != nil {
		return fmt.Errorf("configure the network: %w: %s", err, out)
	}

	return h.Disk.intercept()
}

func openTun() (*os.File, error) {
	request, err := unix.NewIfreq(interfaceName)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)

	fd, err := unix.Open(tunDevice, unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), tunDevice), nil
}

func (h *Host) dial(ctx context.Context, target netip.AddrPort) (conn net.Conn, err error) {
	err = h.Do(func() (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, "tcp4", target.String())
		return err
	})
	return conn, err
}

// forward passes the host's outgoing packets to their routes, until the device is closed.
func (h *Host) forward() {
	buffer := make([]byte, mtu)
	for {
		n, err := h.tun.Read(buffer)
		if err != nil {
			return
		}
		if r := h.routes[destination(buffer[:n])]; r != nil {
			r.send(buffer[:n])
		}
	}
}

// destination returns the destination of an IPv4 packet (RFC 791), and the zero value for other packets.
func destination(packet []byte) netip.Addr {
	if len(packet) < 20 || packet[0]>>4 != 4 {
		return netip.Addr{}
	}
	return netip.AddrFrom4([4]byte(packet[16:20]))
}
