package logging

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/lazy"
)

// Names gives a logger the names of members, for [Member]. The zero value knows no names. It is safe for
// concurrent use.
type Names struct {
	lookup atomic.Pointer[func(id uint64) string]
	seen   sync.Map // ID to name, for the lines about a member that was just removed
}

// Use sets the source of names. lookup returns "" for an unknown ID. It must neither block nor log.
func (n *Names) Use(lookup func(id uint64) string) { n.lookup.Store(&lookup) }

// namesKey finds the Names in the context of a logger.
type namesKey struct{}

func withNames(names *Names) context.Context {
	return context.WithValue(context.Background(), namesKey{}, names)
}

// Member adds a field with a member's ID to a line, and one with its name if that is known:
//
//	log.Info().Func(logging.Member("leader", id)).Msg("elected") // "leader" and "leader-name"
func Member(key string, id uint64) func(*zerolog.Event) {
	return func(e *zerolog.Event) {
		e.Str(key, strconv.FormatUint(id, 16))
		if name := nameOf(e, id); name != "" {
			e.Str(NameKey(key), name)
		}
	}
}

// NameKey is the key of the field with the name for the field with an ID.
func NameKey(key string) string { return strings.TrimSuffix(key, "-id") + "-name" }

func nameOf(e *zerolog.Event, id uint64) string {
	names, _ := e.GetCtx().Value(namesKey{}).(*Names)
	if names == nil {
		return ""
	}
	lookup := names.lookup.Load()
	if lookup == nil {
		return ""
	}

	if name := (*lookup)(id); name != "" {
		names.seen.Store(id, name)
	}
	seen, _ := names.seen.Load(id)
	name, _ := seen.(string)
	return name
}

var memberID = lazy.Regexp(`\b[0-9a-f]{12,16}\b`)

// NamesIn returns the names for the IDs in a text, or "" unless the line's logger knows all. It is for hashicorp/raft,
// which describes servers only as text, such as "Node at ID [Follower]".
func NamesIn(e *zerolog.Event, text string) string {
	names := memberID().FindAllString(text, -1)
	for i, hex := range names {
		id, _ := strconv.ParseUint(hex, 16, 64) // the pattern matches only valid ones
		if names[i] = nameOf(e, id); names[i] == "" {
			return ""
		}
	}
	return strings.Join(names, ",")
}
