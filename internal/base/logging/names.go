package logging

import (
	"bytes"
	"encoding/json"
	"io"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/conclave-kv/conclave/internal/base/lazy"
)

// Names adds the names of members to log lines: a field such as "remote-peer-id" or "leader" is
// followed by "remote-peer-name" or "leader-name". The zero value knows no names. It is safe for
// concurrent use.
type Names struct {
	lookup atomic.Pointer[func(id uint64) string]
	seen   sync.Map // ID to name, for the lines about a member that was just removed
}

// Use sets the source of names. lookup returns "" for an unknown ID. It must neither block nor log.
func (n *Names) Use(lookup func(id uint64) string) { n.lookup.Store(&lookup) }

var (
	memberField = lazy.Regexp(`[{,]"((?:[a-z-]+-)?(?:peer|member|leader|learner|server)(?:-id)?|servers|follower|candidate|node|from|target|id)":"([^"\\]*)"`)
	memberID    = lazy.Regexp(`\b[0-9a-f]{12,16}\b`)
)

// nameKey is the key of the field with the name for the field with an ID.
func nameKey(key string) string { return strings.TrimSuffix(key, "-id") + "-name" }

// add returns a JSON line with the names added.
func (n *Names) add(line []byte) []byte {
	var out []byte
	copied := 0
	for _, match := range memberField().FindAllSubmatchIndex(line, -1) {
		// match has pairs of offsets: those of the whole field, of its key, and of its value.
		key := `,"` + nameKey(string(line[match[2]:match[3]])) + `":`
		if bytes.Contains(line, []byte(key)) || bytes.Contains(out, []byte(key)) {
			continue
		}
		if names := n.of(string(line[match[4]:match[5]])); names != "" {
			value, _ := json.Marshal(names) // a string cannot fail
			out = append(append(append(out, line[copied:match[1]]...), key...), value...)
			copied = match[1]
		}
	}
	return append(out, line[copied:]...)
}

// of returns the names for the IDs in a value, or "" unless all are known.
func (n *Names) of(value string) string {
	lookup := n.lookup.Load()
	if lookup == nil {
		return ""
	}

	names := memberID().FindAllString(value, -1)
	for i, text := range names {
		id, _ := strconv.ParseUint(text, 16, 64) // the pattern matches only valid ones
		if name := (*lookup)(id); name != "" {
			n.seen.Store(id, name)
		}
		seen, _ := n.seen.Load(id)
		if names[i], _ = seen.(string); names[i] == "" {
			return ""
		}
	}
	return strings.Join(names, ",")
}

// namingWriter adds names to each JSON line.
type namingWriter struct {
	out   io.Writer
	names *Names
}

func (w namingWriter) Write(line []byte) (int, error) {
	if _, err := w.out.Write(w.names.add(line)); err != nil {
		return 0, err
	}
	return len(line), nil
}
