package addrcache

import (
	"encoding/json"
	"io"
	"maps"
	"net/netip"
	"os"
	"sync/atomic"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

// maxSize bounds what is read of a damaged file.
const maxSize = 64 << 10

// Owner identifies the member that wrote a file. Member IDs alone can repeat after a restore.
type Owner struct {
	Cluster  uint64 `json:"cluster"`
	Instance string `json:"instance"`
}

// Addresses are IP addresses by member ID.
type Addresses map[uint64]netip.Addr

type content struct {
	Owner Owner     `json:"owner"`
	Peers Addresses `json:"peers"`
}

// A Cache holds the addresses. Get is safe for concurrent use; one goroutine calls the other methods.
type Cache struct {
	path    string
	owner   Owner
	current atomic.Pointer[Addresses]
	saved   Addresses
}

// Open reads the file at path.
func Open(path string, owner Owner) *Cache {
	peers := read(path, owner)
	c := &Cache{path: path, owner: owner, saved: peers}
	c.current.Store(&peers)
	return c
}

func read(path string, owner Owner) Addresses {
	file, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer file.Close() //nolint:errcheck // it was only read

	var found content
	err = json.NewDecoder(io.LimitReader(file, maxSize)).Decode(&found)
	if err != nil || found.Owner != owner {
		return nil
	}
	return found.Peers
}

// Get returns the address of a peer, which is invalid if there is none. It never waits for the disk.
func (c *Cache) Get(id uint64) netip.Addr {
	return (*c.current.Load())[id]
}

// Update sets the addresses in memory. A peer with an invalid address keeps its last one. An unlisted peer is dropped.
func (c *Cache) Update(peers Addresses) {
	next := Addresses{}
	for id, addr := range peers {
		if !addr.IsValid() {
			addr = c.Get(id)
		}
		if addr.IsValid() {
			next[id] = addr
		}
	}
	c.current.Store(&next)
}

// Save writes the file if the addresses have changed. It creates no directory.
func (c *Cache) Save() error {
	peers := *c.current.Load()
	if maps.Equal(peers, c.saved) {
		return nil
	}

	raw, err := json.Marshal(content{Owner: c.owner, Peers: peers})
	if err != nil {
		return err
	}
	if err := durable.WriteFile(c.path, append(raw, '\n'), 0o600); err != nil {
		return err
	}

	c.saved = peers
	return nil
}
