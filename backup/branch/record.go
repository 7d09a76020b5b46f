package branch

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/backup/segment"
)

// Cause is the event that started a branch.
type Cause string

// The causes. The first branch of a cluster has none.
const (
	Restore  Cause = "restore"
	Recovery Cause = "recovery"
	Rollback Cause = "rollback"
)

// A Mark is a position in a branch.
type Mark struct {
	// Index is that of a log entry, or 0 if it is unknown.
	Index    uint64    `json:"index,omitempty"`
	Revision int64     `json:"revision"`
	Time     time.Time `json:"time"`
}

// max returns the maximum of both marks in each field.
func (m Mark) max(o Mark) Mark {
	if o.Time.After(m.Time) {
		m.Time = o.Time
	}
	return Mark{max(m.Index, o.Index), max(m.Revision, o.Revision), m.Time}
}

// exceeds reports whether m is beyond o in any field. That includes the time, so that a new snapshot shows
// that a cluster is alive even if nothing has changed.
func (m Mark) exceeds(o Mark) bool {
	return m.Index > o.Index || m.Revision > o.Revision || m.Time.After(o.Time)
}

// A Record says where a branch came from. The store has it as a small unencrypted object, whose content never
// changes. It is also replicated state, so any leader can store it again, and a
// rollback of the disks returns the cluster to the branch that those disks belong to.
type Record struct {
	// ID is empty until a new cluster has its incarnation ID.
	ID    string `json:"id"`
	Cause Cause  `json:"cause"`
	// Parent is the branch that this one came from, Cluster is the parent's cluster ID, and Fork is
	// the parent's last state that this branch has. After a rollback, the fork may have been earlier.
	Parent  string `json:"parent"`
	Cluster uint64 `json:"parent_cluster,string"`
	Fork    Mark   `json:"fork"`
	// First is the first revision of the branch, and At is when it started.
	First int64     `json:"first_revision"`
	At    time.Time `json:"at"`
	// Copy says that the cluster runs beside its parent, and does not replace it.
	Copy bool `json:"copy,omitempty"`
	// Supersedes has the branches that were abandoned for this one, each with its end at that time.
	Supersedes map[string]Mark `json:"supersedes,omitempty"`
	// Targets has the values of --restore-to that earlier restores used, so that a leftover flag is detected.
	Targets []string `json:"targets,omitempty"`
}

const (
	// recordPrefix is followed by the ID of the branch, and by a checksum of the record.
	recordPrefix = "conclave-branch-"
	maxRecord    = 256 << 10
	// maxAncestry bounds Supersedes and Targets. What a record omits is still in earlier records.
	maxAncestry = 100
)

// ParseRecord parses the result of Record.String. Anything else gives the zero Record.
func ParseRecord(text string) (r Record) {
	if json.Unmarshal([]byte(text), &r) != nil {
		return Record{}
	}
	return r
}

// String returns the record as it is stored.
func (r Record) String() string {
	raw, _ := json.Marshal(r) // its types cannot fail
	return string(raw)
}

func recordName(id, text string) string {
	sum := sha256.Sum256([]byte(text))
	return fmt.Sprintf("%s%s-%x.json", recordPrefix, id, sum[:8])
}

// Child returns the record of a branch that starts from a state of r, which is a branch of the given
// cluster. Except after a rollback, it supersedes r if that ends at the fork.
func (r Record) Child(cause Cause, cluster uint64, fork Mark, first int64) Record {
	child := Record{Cause: cause, Parent: r.ID, Cluster: cluster, Fork: fork, First: first, At: fork.Time, Copy: r.Copy && cause != Restore, Targets: r.Targets}
	for id, end := range r.Supersedes {
		child.supersede(id, end)
	}
	if cause != Rollback {
		child.supersede(r.ID, fork)
	}
	return child
}

// DescentFrom reports whether r has inherited the state of an ancestor, and up to which position.
func (r Record) DescentFrom(ancestor string) (fork Mark, descends bool) {
	if r.Parent == ancestor {
		return r.Fork, true
	}

	// Supersedes also has branches that r never had, whose revisions its parent has not passed. And after a restore
	// to a time, it has the end of a branch instead of the fork.
	end, superseded := r.Supersedes[ancestor]
	return end, superseded && end.Revision <= r.Fork.Revision && len(r.Targets) == 0
}

func (r *Record) supersede(id string, end Mark) {
	if r.Supersedes == nil {
		r.Supersedes = map[string]Mark{}
	}
	r.Supersedes[id] = end.max(r.Supersedes[id])
	if len(r.Supersedes) > maxAncestry {
		oldest := id
		for other, at := range r.Supersedes {
			if at.Time.Before(r.Supersedes[oldest].Time) {
				oldest = other
			}
		}
		delete(r.Supersedes, oldest)
	}
}

// A Claim announces a restore before the new cluster has an ID, and so before it can have a Record.
// Its name depends only on the parent, so that a stale listing cannot hide it. Version 0.3.0 writes
// and reads only claims.
type Claim struct {
	// Predecessor is the ID of the parent.
	Predecessor string `json:"predecessor"`
	// Revision is the first revision of the restored cluster.
	Revision int64 `json:"revision"`
	// To is the value of --restore-to, or empty.
	To string `json:"to,omitempty"`
	// Earlier has To of the earlier restores of the same parent.
	Earlier []string  `json:"earlier,omitempty"`
	At      time.Time `json:"at"`
}

const claimPrefix, claimSuffix = "conclave-", ".successor"

func claimName(parent string) string { return claimPrefix + parent + claimSuffix }

// Put stores the claim, unless the store already has it, or has that of a later restore of the same parent.
func (c Claim) Put(ctx context.Context, s segment.Store) error {
	stored, err := readClaim(ctx, s, c.Predecessor)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return put(ctx, s, claimName(c.Predecessor), c)
	case err != nil && !errors.Is(err, errDamaged):
		return err
	case stored.Revision > c.Revision || (stored.Revision == c.Revision && stored.To == c.To):
		return nil
	}
	c.Earlier = slices.DeleteFunc(append(stored.Earlier, stored.To), func(to string) bool { return to == "" })
	_ = put(ctx, s, claimName(c.Predecessor), c) // a locked bucket refuses this, and the earlier claim suffices until the record is stored
	return nil
}

func put(ctx context.Context, s segment.Store, name string, value any) error {
	raw, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return s.PutObject(ctx, name, bytes.NewReader(raw), int64(len(raw)))
}

// errDamaged means that the content of a record or a claim does not match its name.
var errDamaged = errors.New("the object is damaged")

func read(ctx context.Context, s segment.Store, name string) ([]byte, error) {
	body, err := s.OpenObject(ctx, name)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	return io.ReadAll(io.LimitReader(body, maxRecord))
}

func readClaim(ctx context.Context, s segment.Store, parent string) (c Claim, err error) {
	raw, err := read(ctx, s, claimName(parent))
	if err == nil && (json.Unmarshal(raw, &c) != nil || c.Predecessor != parent) {
		return Claim{}, errDamaged
	}
	return c, err
}

func readRecord(ctx context.Context, s segment.Store, name string) (Record, error) {
	raw, err := read(ctx, s, name)
	r := ParseRecord(string(raw))
	if err == nil && recordName(r.ID, string(raw)) != name {
		return Record{}, errDamaged
	}
	return r, err
}
