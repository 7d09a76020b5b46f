package hosts

import (
	"fmt"
	"sync/atomic"
)

// Gateway is the address at which hosts reach the test process. It forwards nothing.
const Gateway = "10.77.0.1"

// hostCount counts the hosts, to give each an address.
var hostCount atomic.Int32

func nextAddr() string { return fmt.Sprint("10.77.0.", 10+hostCount.Add(1)) }

func createBridge() error {
	_, err := run("sh", "-ec", `
		ip link set lo up
		ip link add hosts address 02:00:00:00:00:01 type bridge
		ip address add "$0/24" dev hosts
		ip link set hosts up`, Gateway)
	return err
}

// connect links the network namespace of a process to the bridge. The MAC address depends only on the IP address,
// so that the other hosts' ARP caches stay valid across a reboot.
func connect(pid int, addr string) error {
	_, err := run("sh", "-ec", `
		ip link add "host$0" type veth peer name eth0 netns "$0"
		ip link set "host$0" master hosts up
		inside="nsenter --target $0 --net"
		$inside ip link set eth0 address "$(printf 02:00:00:00:00:%02x "${1##*.}")" up
		$inside ip address add "$1/24" dev eth0
		$inside ip route add default via "$2"`, fmt.Sprint(pid), addr, Gateway)
	return err
}

// Route lets the test process reach a network behind the host, such as that of its pods.
func (h *Host) Route(cidr string) {
	h.t.Helper()
	h.runOutside("ip", "route", "replace", cidr, "via", h.Addr)
}
