package copies

import (
	"slices"
	"strings"
)

// Rejection records that one start of a member is a copy, and which start is the original.
type Rejection struct {
	Member   uint64 `json:"member"`
	Copy     string `json:"copy"`
	Original string `json:"original"`
}

// Find returns the rejection that covers a process: its starts contain Copy, and Original does not
// follow it. The order matters, because either can be an ancestor of the other. A copy of a running
// member has Original before Copy.
func Find(all []Rejection, member uint64, starts string) (Rejection, bool) {
	for _, r := range all {
		if r.Member != member || starts == "" {
			continue
		}
		ids := strings.Split(starts, ",")
		if i := slices.Index(ids, r.Copy); i >= 0 && !slices.Contains(ids[i:], r.Original) {
			return r, true
		}
	}
	return Rejection{}, false
}

// Current returns the last start ID, or "" if there is none.
func Current(starts string) string { return starts[strings.LastIndexByte(starts, ',')+1:] }
