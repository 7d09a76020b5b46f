package trouble

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

const (
	// windowMinutes is how long an event is reported. The messages in package health state it.
	windowMinutes = 10
	// clientsPerMinute bounds the clients that are named for one cause. Further ones are only counted.
	clientsPerMinute = 32
	// maxUserBytes bounds a reported name. A user's name can have 32 KiB.
	maxUserBytes = 128
)

// A Recorder counts recent events by cause and client. The zero value is ready, and safe for concurrent use.
type Recorder struct {
	mu     sync.Mutex
	causes map[problem.Code][]*bucket // the oldest first
}

// A bucket has the events of one cause, for up to a minute from the first of them.
type bucket struct {
	first, last time.Time
	count       uint64
	clients     map[client]*conclavepb.ClientTrouble_Client
}

// A client is a user or, without a user, an address.
type client struct{ user, address string }

// Add records an event. cause is the code of a condition in package health. user may be empty.
func (r *Recorder) Add(cause problem.Code, user, address string) {
	who := client{user: shorten(user)}
	if user == "" {
		who.address = address
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	m := r.currentBucket(cause)
	m.last = time.Now()
	m.count++

	if m.clients[who] == nil && len(m.clients) < clientsPerMinute {
		m.clients[who] = &conclavepb.ClientTrouble_Client{User: who.user, Address: address}
	}
	if c := m.clients[who]; c != nil {
		c.Count++
	}
}

// currentBucket returns the minute for a new event. r.mu is held.
func (r *Recorder) currentBucket(cause problem.Code) *bucket {
	minutes := r.causes[cause]
	if n := len(minutes); n > 0 && time.Since(minutes[n-1].first) < time.Minute {
		return minutes[n-1]
	}

	if r.causes == nil {
		r.causes = map[problem.Code][]*bucket{}
	}
	m := &bucket{first: time.Now(), clients: map[client]*conclavepb.ClientTrouble_Client{}}
	r.causes[cause] = append(slices.DeleteFunc(minutes, (*bucket).expired), m)
	return m
}

func (m *bucket) expired() bool { return time.Since(m.first) >= windowMinutes*time.Minute }

// Recent returns one entry for each cause that has occurred in the last ten minutes.
func (r *Recorder) Recent() []*conclavepb.ClientTrouble {
	r.mu.Lock()
	defer r.mu.Unlock()

	var parts []*conclavepb.ClientTrouble
	for cause, minutes := range r.causes {
		for _, m := range minutes {
			if m.expired() {
				continue
			}
			parts = append(parts, &conclavepb.ClientTrouble{
				Code:        string(cause),
				Count:       m.count,
				LastSeconds: time.Since(m.last).Seconds(),
				Clients:     slices.Collect(maps.Values(m.clients)),
			})
		}
	}
	return conclavepb.MergeTrouble(parts)
}

// Users returns the sorted names of the users that a cause has affected in the last ten minutes.
func (r *Recorder) Users(cause problem.Code) []string {
	r.mu.Lock()
	defer r.mu.Unlock()

	var users []string
	for _, m := range r.causes[cause] {
		if m.expired() {
			continue
		}
		for who := range m.clients {
			if who.user != "" {
				users = append(users, who.user)
			}
		}
	}

	slices.Sort(users)
	return slices.Compact(users)
}

// shorten bounds a name, and makes it valid UTF-8, which protobuf requires.
func shorten(name string) string {
	if len(name) > maxUserBytes {
		name = name[:maxUserBytes] + "..."
	}
	return strings.ToValidUTF8(name, "\uFFFD")
}
