package backup

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/conclave-kv/conclave/internal/base/lazy"
)

// Name is a backup's name in a store. Sorted as text, the names of one cluster are in the
// order in which the backups were made.
type Name struct {
	Cluster, Member uint64
	// Time is when the snapshot was requested, in whole seconds of UTC. Everything that was
	// acknowledged before is in it. If a clock went back, Time is a second after that of the
	// newest backup instead, which keeps the order.
	Time      time.Time
	Revision  int64
	Encrypted bool
	// Incarnation is the incarnation ID of the cluster, 32 hexadecimal digits. It is empty in
	// the names from before feature level 5.
	Incarnation string
	// Upgraded reports that the same cluster took backups before it had an incarnation ID.
	Upgraded bool
	// Index is the index of the last log entry in the snapshot. Only a snapshot that continuous
	// backup continues has one.
	Index uint64
	// Keys has the last 8 characters of each public key that the backup is encrypted to, separated
	// by "_". Like Index, it is set only together with Incarnation.
	Keys string
	// Incomplete reports that the snapshot lacks values that the cluster had lost, in current or in
	// earlier revisions.
	Incomplete bool
}

func (n Name) sameMember(o Name) bool { return n.Cluster == o.Cluster && n.Member == o.Member }

// timeLayout is the form of the time. It is valid in file names everywhere.
const timeLayout = "20060102T150405Z"

const namePrefix = "conclave-"

// encryptedSuffix is the suffix of encrypted files, as usual for age.
const encryptedSuffix = ".age"

func (n Name) String() string {
	suffix := ".db"
	if n.Incomplete {
		suffix = "-incomplete" + suffix
	}
	if n.Keys != "" {
		suffix = "-k" + n.Keys + suffix
	}
	if n.Index > 0 {
		suffix = fmt.Sprintf("-x%d%s", n.Index, suffix)
	}
	switch {
	case n.Upgraded:
		suffix = "-u" + n.Incarnation + suffix
	case n.Incarnation != "":
		suffix = "-i" + n.Incarnation + suffix
	}
	if n.Encrypted {
		suffix += encryptedSuffix
	}

	return fmt.Sprintf(namePrefix+"%016x-%s-r%d-%016x%s", n.Cluster, n.Time.UTC().Format(timeLayout), n.Revision, n.Member, suffix)
}

const keysPattern = `[0-9a-z]{8}(?:_[0-9a-z]{8})*`

var keyIDs = lazy.Regexp(`^` + keysPattern + `$`)

// namePattern matches what Name.String returns. Its groups are: 1 cluster, 2 time, 3 revision, 4 member, 5 "u" if upgraded,
// 6 incarnation, 7 index, 8 keys, 9 incomplete, 10 encrypted.
var namePattern = lazy.Regexp(`^` + namePrefix + `([0-9a-f]{16})-(\d{8}T\d{6}Z)-r(\d{1,19})-([0-9a-f]{16})` +
	`(?:-([iu])([0-9a-f]{32})(?:-x(\d{1,20}))?(?:-k(` + keysPattern + `))?)?(-incomplete)?\.db(\.age)?$`)

// ParseName parses a name. ok is false if it is not the name of a backup.
func ParseName(s string) (n Name, ok bool) {
	m := namePattern().FindStringSubmatch(s)
	if m == nil {
		return n, false
	}

	var errs [5]error
	n.Cluster, errs[0] = strconv.ParseUint(m[1], 16, 64)
	n.Time, errs[1] = time.Parse(timeLayout, m[2])
	n.Revision, errs[2] = strconv.ParseInt(m[3], 10, 64)
	n.Member, errs[3] = strconv.ParseUint(m[4], 16, 64)
	n.Index, errs[4] = strconv.ParseUint(cmp.Or(m[7], "0"), 10, 64)

	n.Upgraded = m[5] == "u"
	n.Incarnation = m[6]
	n.Keys = m[8]
	n.Incomplete = m[9] != ""
	n.Encrypted = m[10] != ""

	// The round trip rejects non-canonical names, such as a revision with leading zeros.
	return n, errs == [5]error{} && n.String() == s
}

// Stored is a backup in a store.
type Stored struct {
	Name
	Size int64
}

// sortBackups sorts backups, the newest last.
func sortBackups(list []Stored) {
	slices.SortFunc(list, func(a, b Stored) int {
		return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Revision, b.Revision), cmp.Compare(a.Member, b.Member))
	})
}
