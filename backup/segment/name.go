package segment

import (
	"fmt"
	"strconv"
	"time"

	"github.com/conclave-kv/conclave/internal/base/lazy"
)

// Name is a segment's name in a store.
type Name struct {
	Cluster     uint64
	Incarnation string
	// First and Last are the indexes of the first and the last entry.
	First, Last uint64
	// After is the revision before the first entry, and Revision the one after the last.
	After, Revision int64
	// From and To are the times of the first and the last entry, in whole seconds of UTC.
	From, To time.Time
	// Member wrote the segment. Level is how often its entries were merged.
	Member uint64
	Level  int
	// Sum is derived from the checksums of the frames, so that different content has different names.
	Sum uint64
}

const timeLayout = "20060102T150405Z"

func (n Name) contains(index uint64) bool { return n.First <= index && index <= n.Last }

func (n Name) String() string {
	return fmt.Sprintf("conclave-%016x-%s-x%012d-%012d-r%d-%d-%s-%s-%016x-l%d-%016x.seg", n.Cluster, n.Incarnation, n.First, n.Last,
		n.After, n.Revision, n.From.UTC().Format(timeLayout), n.To.UTC().Format(timeLayout), n.Member, n.Level, n.Sum)
}

var namePattern = lazy.Regexp(`^conclave-([0-9a-f]{16})-([0-9a-f]{32})-x(\d+)-(\d+)-r(\d+)-(\d+)-(\d{8}T\d{6}Z)-(\d{8}T\d{6}Z)-([0-9a-f]{16})-l(\d)-([0-9a-f]{16})\.seg$`)

// ParseName parses a name. ok is false if it is not the name of a segment.
func ParseName(s string) (n Name, ok bool) {
	m := namePattern().FindStringSubmatch(s)
	if m == nil {
		return n, false
	}

	// Parse errors are ignored, because the final comparison of n.String() with s rejects such a name.
	number := func(i, base, bits int) uint64 {
		v, _ := strconv.ParseUint(m[i], base, bits)
		return v
	}
	n = Name{
		Cluster: number(1, 16, 64), Incarnation: m[2], First: number(3, 10, 63), Last: number(4, 10, 63),
		After: int64(number(5, 10, 63)), Revision: int64(number(6, 10, 63)),
		Member: number(9, 16, 64), Level: int(number(10, 10, 8)), Sum: number(11, 16, 64),
	}
	n.From, _ = time.Parse(timeLayout, m[7])
	n.To, _ = time.Parse(timeLayout, m[8])
	return n, n.String() == s && n.First > 0 && n.First <= n.Last
}

// Stored is a segment in a store.
type Stored struct {
	Name
	Size int64
}
