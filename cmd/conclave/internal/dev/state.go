package dev

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"

	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/internal/base/durable"
)

const (
	devDomain        = "conclave.test" // RFC 6761 keeps .test out of the real DNS
	devHost          = "127.0.0.1"
	devUser          = "root"
	devStateFormat   = 1
	devPeerService   = "_etcd-server-ssl._tcp"
	devClientService = "_etcd-client-ssl._tcp"
	devAuditRotation = `{"maxsize":10,"maxbackups":2}` // 30 MiB for each member
)

// devState has the values that must be the same at every start of one dev cluster.
type devState struct {
	Format  int              `json:"format"`
	DNSPort int              `json:"dns_port"`
	Members []devMemberState `json:"members"`
}

type devMemberState struct {
	Name       string `json:"name"`
	ClientPort int    `json:"client_port"`
	PeerPort   int    `json:"peer_port"`
}

// loadDevState reads the state file. Without one the error wraps
// fs.ErrNotExist.
func loadDevState(dir devDir) (devState, error) {
	var s devState
	raw, err := os.ReadFile(dir.statePath())
	if errors.Is(err, fs.ErrNotExist) {
		return s, err
	}
	if err == nil {
		err = json.Unmarshal(raw, &s)
	}
	if err == nil {
		err = s.check()
	}
	if err != nil {
		return devState{}, fmt.Errorf("--dir: cannot use %s: %w; specify another --dir, or remove %s manually", dir.statePath(), err, dir)
	}
	return s, nil
}

// check rejects a state that dev cannot have written, because --reset derives the paths to delete from it.
func (s devState) check() error {
	if s.Format > devStateFormat {
		return fmt.Errorf("it was written by a newer version (format %d; this version supports %d)", s.Format, devStateFormat)
	}
	if s.Format != devStateFormat || len(s.Members) < 1 || len(s.Members) > devMaxMembers {
		return errors.New("it is not a conclave dev state file")
	}

	seen := map[int]bool{}
	for i, m := range s.Members {
		if m.Name != devMemberName(i) {
			return fmt.Errorf("member %d has the unexpected name %q", i+1, m.Name)
		}
	}
	for _, p := range s.allPorts() {
		if p.number < 1 || p.number > 65535 || seen[p.number] {
			return fmt.Errorf("%s: invalid or duplicate port %d", p.purpose, p.number)
		}
		seen[p.number] = true
	}
	return nil
}

func (s devState) save(dir devDir) error {
	raw, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(dir.statePath(), append(raw, '\n'), 0o600)
}

func devMemberName(i int) string { return "m" + strconv.Itoa(i+1) }

// devPort is a port and what it is for.
type devPort struct {
	number  int
	purpose string
	udp     bool // as well as TCP
}

func (s devState) allPorts() []devPort {
	list := []devPort{{s.DNSPort, "DNS", true}}
	for _, m := range s.Members {
		list = append(list, devPort{m.ClientPort, "clients of " + m.Name, false}, devPort{m.PeerPort, "peers of " + m.Name, false})
	}
	return list
}

func devAddr(port int) string { return net.JoinHostPort(devHost, strconv.Itoa(port)) }

func (s devState) dnsAddr() string { return devAddr(s.DNSPort) }

func (m devMemberState) clientURL() string { return "https://" + devAddr(m.ClientPort) }
func (m devMemberState) host() string      { return m.Name + "." + devDomain }
func (m devMemberState) peerURL() string {
	return "https://" + net.JoinHostPort(m.host(), strconv.Itoa(m.PeerPort))
}

// clientURLs lists the URLs of all members, as --endpoints takes them.
func (s devState) clientURLs() []string {
	var urls []string
	for _, m := range s.Members {
		urls = append(urls, m.clientURL())
	}
	return urls
}

// records is the zone that describes the members.
func (s devState) records() []dnssrv.Record {
	loopback := netip.MustParseAddr(devHost)
	var list []dnssrv.Record
	for _, m := range s.Members {
		list = append(list,
			dnssrv.Record{Host: m.host(), Addr: loopback, Service: devPeerService, Port: uint16(m.PeerPort)},
			dnssrv.Record{Host: m.host(), Service: devClientService, Port: uint16(m.ClientPort)})
	}
	return list
}

// arguments returns the flags of one member's process. Its name and URLs must be explicit: all members
// resolve to the same address, so none can find its own record by address.
func (s devState) arguments(dir devDir, m devMemberState) []string {
	return []string{
		"--name=" + m.Name,
		"--data-dir=" + dir.dataPath(m.Name),
		"--discovery-srv=" + devDomain,
		"--discovery-srv-server=" + s.dnsAddr(),
		"--cluster-secret-file=" + dir.secretPath(),
		"--initial-cluster-state=new", // the stored secret may be old
		"--host-key-file=" + dir.hostKeyPath(m.Name),
		"--listen-peer-urls=https://" + devAddr(m.PeerPort),
		"--initial-advertise-peer-urls=" + m.peerURL(),
		"--listen-client-urls=" + m.clientURL(),
		"--advertise-client-urls=" + m.clientURL(),
		"--enable-console",
		"--audit-log=" + filepath.Join(dir.auditDir(m.Name), "audit.log"),
		"--audit-rotation-config-json=" + devAuditRotation,
	}
}
