package logging

import (
	"bytes"
	"encoding/json"
	"io"
	"iter"
	"slices"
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
	// memberKeys are the keys of fields that may have member IDs.
	memberKeys = []string{"servers", "follower", "candidate", "node", "from", "target", "id"}
	// memberRoles are such keys too, also after other words and before "-id", as in "remote-peer-id".
	memberRoles = []string{"peer", "member", "leader", "learner", "server"}
)

func isMemberKey(key string) bool {
	role := strings.TrimSuffix(key, "-id")
	role = role[strings.LastIndex(role, "-")+1:]
	return slices.Contains(memberKeys, key) || slices.Contains(memberRoles, role)
}

// nameKey is the key of the field with the name for the field with an ID.
func nameKey(key string) string { return strings.TrimSuffix(key, "-id") + "-name" }

// add returns a JSON line with the names added. It works on the line, because zerolog encodes each
// field at once, and shows none to a hook.
func (n *Names) add(line []byte) []byte {
	text := string(line)
	var out []byte
	copied := 0
	for f, end := range stringFields(text) {
		if !isMemberKey(f.key) {
			continue
		}
		key := `,"` + nameKey(f.key) + `":`
		if strings.Contains(text, key) || bytes.Contains(out, []byte(key)) {
			continue
		}

		if names := n.of(f.value); names != "" {
			value, _ := json.Marshal(names) // a string cannot fail
			out = slices.Concat(out, line[copied:end], []byte(key), value)
			copied = end
		}
	}

	if out == nil {
		return line
	}
	return append(out, line[copied:]...)
}

// stringFields yields the fields of a JSON line whose values are strings without escapes, each with the
// offset of its end. JSON escapes quotes within a string, so the separator cannot be part of one.
func stringFields(line string) iter.Seq2[field, int] {
	return func(yield func(field, int) bool) {
		for rest := line; ; {
			before, after, found := strings.Cut(rest, `":"`)
			if !found {
				return
			}
			rest = after

			key := before[strings.LastIndex(before, `"`)+1:]
			value, following, _ := strings.Cut(after, `"`)
			if !strings.Contains(value, `\`) && !yield(field{key, value}, len(line)-len(following)) {
				return
			}
		}
	}
}

// memberID finds IDs also within a value, because hashicorp/raft logs servers as in "{Voter ID ADDRESS}".
var memberID = lazy.Regexp(`\b[0-9a-f]{12,16}\b`)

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
