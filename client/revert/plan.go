package revert

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash"
	"os"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/encoding/protodelim"

	"github.com/conclave-kv/conclave/internal/kubernetes"
)

// LeasePolicy says what happens to a key that has a lease, or had one at the target revision.
type LeasePolicy string

const (
	// SkipLeased leaves the key alone. It belongs to a running process: deleting it could give a lock
	// two holders, and creating it could give a lock to a process that has released it.
	SkipLeased LeasePolicy = "skip"
	// IncludeLeased reverts the key and its lease. It skips the key if that lease has expired.
	IncludeLeased LeasePolicy = "include"
	// DetachLeased is IncludeLeased, but writes the key without a lease if its lease has expired.
	DetachLeased LeasePolicy = "detach"
)

// A Change takes one key from Before to After. nil means that the key does not exist.
type Change struct {
	Key           []byte
	Before, After *mvccpb.KeyValue
	Skipped       Reason // empty if the change is to be written

	concerns   []Concern
	referenced bool // with Options.Namespace, an object of the target names it as an owner
	group      int  // with Options.Namespace, changes of one group share a transaction; otherwise 0
}

// Verb returns "create", "change" or "delete".
func (c Change) Verb() string {
	switch {
	case c.Before == nil:
		return "create"
	case c.After == nil:
		return "delete"
	}
	return "change"
}

// Size returns about how many bytes a transaction needs for the change. The key appears three times: in the
// comparison, in the write, and in the read of the failure branch.
func (c Change) Size() int { return 3*len(c.Key) + len(c.After.GetValue()) }

// Counts are numbers of keys.
type Counts struct {
	Created, Changed, Deleted int64
	Already                   int64 // were reverted after the preview, as by an earlier attempt
	Skipped                   map[Reason]int64
}

// Writes returns the number of keys that are created, changed or deleted.
func (n *Counts) Writes() int64 { return n.Created + n.Changed + n.Deleted }

// Failed returns the number of keys that are skipped although they should have been written.
func (n *Counts) Failed() (failed int64) {
	for reason, count := range n.Skipped {
		if !slices.Contains(expected, reason) {
			failed += count
		}
	}
	return failed
}

func (n *Counts) add(c Change) {
	switch {
	case c.Skipped != "":
		n.Skipped[c.Skipped]++
	case c.Before == nil:
		n.Created++
	case c.After == nil:
		n.Deleted++
	default:
		n.Changed++
	}
}

// Options describe a revert.
type Options struct {
	Keys   Keys
	Target Scan // the keys as they should be
	// Preview is the revision after which a change of a key protects it. Current is the cluster's
	// revision, which is later if the revert is resumed.
	Preview, Current int64
	Leases           LeasePolicy
	KeepOthers       bool // do not delete the keys that Target lacks
	OnlyDeleted      bool // neither change nor delete a key
	// ForeignLeases means that Target may be another cluster's, so its leases count as expired.
	ForeignLeases bool
	// EncryptionKeys are those that the API server has according to the user; see kubernetes.EncryptionKey.
	EncryptionKeys []string
	// Namespace selects the objects of a Kubernetes namespace. It requires OnlyDeleted, and the API server's prefix in Keys.
	Namespace string
	// Report is called for each key that differs, and again if Apply skips it.
	Report func(Change) error
}

// A Plan has the writes of a revert. The caller closes it.
type Plan struct {
	Counts
	Kept     int64 // because of KeepOthers or OnlyDeleted
	Warnings map[Concern]Warning

	KubernetesObjects int64 // that differ from the target, whether they are written, skipped or kept
	Irreversible      bool  // it creates Kubernetes objects, or an earlier attempt has, and no revert deletes those

	// With Options.Namespace, the UID of kube-system tells whether the target is the same Kubernetes
	// cluster. If that is unknown, both fields are false.
	SameKubernetes, OtherKubernetes bool
	MayBeTerminating                bool // the namespace exists, and is unreadable

	UnusedKeys      map[string]bool // the encryption keys behind UnknownKey
	RemovedVersions map[string]bool // the versions behind VersionRemoved, as DEFINITION/VERSION
	MissingOwners   map[string]bool // the keys of the owners behind OwnerMissing

	keyspaces  *keyspaces
	newClaims  map[string]kubernetes.Object // the claims that the plan creates, by key
	newVolumes map[string]*objectChange     // the volumes whose claims Apply checks again, by key
	derived    map[string]bool              // the keys that a controller may write first without causing a conflict

	cluster *Cluster
	opts    Options
	file    *os.File       // of events, whose PrevKv has no value
	alive   map[int64]bool // leases that were looked up
	sum     hash.Hash      // of the differences at the preview revision
	starts  map[int64]bool // the indexes of the writes that must start a transaction
	group   int            // of the last write
}

// ID identifies the differences between the preview revision and the target. It stays the same when a plan is
// resumed. It changes with the target, and if a restore has reused the number of the preview revision.
func (p *Plan) ID() string { return hex.EncodeToString(p.sum.Sum(nil)[:4]) }

// Plan finds what a revert has to write. It changes nothing.
func (c *Cluster) Plan(ctx context.Context, opts Options) (*Plan, error) {
	file, err := os.CreateTemp("", "conclave-revert-")
	if err != nil {
		return nil, spoolError(err)
	}
	p := &Plan{
		Counts: Counts{Skipped: map[Reason]int64{}}, Warnings: map[Concern]Warning{},
		cluster: c, opts: opts, file: file, alive: map[int64]bool{}, sum: sha256.New(), starts: map[int64]bool{},
		UnusedKeys: map[string]bool{}, RemovedVersions: map[string]bool{}, MissingOwners: map[string]bool{},
		keyspaces: newKeyspaces(c, max(opts.Preview, opts.Current)),
		newClaims: map[string]kubernetes.Object{}, newVolumes: map[string]*objectChange{}, derived: map[string]bool{},
	}
	if err = os.Remove(file.Name()); err == nil { // so that no values are left behind
		err = p.fill(ctx)
	}
	if err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

// Close frees the temporary file.
func (p *Plan) Close() { _ = p.file.Close() } // it has no name, so nothing can be lost

func spoolError(err error) error {
	return fmt.Errorf("cannot store the planned changes: %w; set TMPDIR to a directory with enough free space", err)
}

// cursor is a Scan with its next key.
type cursor struct {
	scan Scan
	next *mvccpb.KeyValue
	err  error
}

func newCursor(scan Scan) *cursor {
	c := &cursor{scan: scan}
	c.next, c.err = scan()
	return c
}

// take advances beyond key, and returns its record or nil.
func (c *cursor) take(key []byte) (found *mvccpb.KeyValue) {
	for c.next != nil && bytes.Compare(c.next.Key, key) <= 0 {
		if bytes.Equal(c.next.Key, key) {
			found = c.next
		}
		c.next, c.err = c.scan()
	}
	return found
}

// fill writes the changes to the temporary file.
func (p *Plan) fill(ctx context.Context) (err error) {
	out := bufio.NewWriter(p.file)
	if p.opts.Namespace != "" {
		err = p.fillNamespace(ctx, out)
	} else {
		err = p.merge(ctx, func(c Change, current *mvccpb.KeyValue) error { return p.planChange(ctx, out, &c, current) })
	}
	if err != nil {
		return err
	}

	if err := out.Flush(); err != nil {
		return spoolError(err)
	}
	return nil
}

// merge visits each key that the target or the preview revision has, with its record at the current revision.
func (p *Plan) merge(ctx context.Context, visit func(c Change, current *mvccpb.KeyValue) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	target := newCursor(p.opts.Target)
	preview := newCursor(p.cluster.Scan(ctx, p.opts.Keys, p.opts.Preview))
	current := &cursor{}
	resumed := p.opts.Current > p.opts.Preview
	if resumed {
		current = newCursor(p.cluster.Scan(ctx, p.opts.Keys, p.opts.Current))
	}

	for {
		if err := cmp.Or(target.err, preview.err, current.err); err != nil {
			return err // a scan that failed must not be mistaken for one without further keys
		}
		lowest := target.next
		if lowest == nil || (preview.next != nil && bytes.Compare(preview.next.Key, lowest.Key) < 0) {
			lowest = preview.next
		}
		if lowest == nil {
			return nil
		}

		c := Change{Key: lowest.Key, Before: preview.take(lowest.Key), After: target.take(lowest.Key)}
		currentKV := c.Before
		if resumed {
			currentKV = current.take(c.Key)
		}
		if current.err != nil {
			return current.err
		}
		if err := visit(c, currentKV); err != nil {
			return err
		}
	}
}

// keeps reports whether the options exclude a change.
func (p *Plan) keeps(c Change) bool {
	return (p.opts.KeepOthers && c.After == nil) || (p.opts.OnlyDeleted && c.Before != nil)
}

// planChange plans, skips or ignores the change of one key. current is its record at the current revision.
func (p *Plan) planChange(ctx context.Context, out *bufio.Writer, c *Change, current *mvccpb.KeyValue) error {
	if same(c.Before, c.After) {
		return nil
	}
	object, err := p.findObject(ctx, c)
	if err != nil {
		return err
	}
	if object != nil {
		p.KubernetesObjects++
	}
	if p.keeps(*c) {
		return p.keep(c, object)
	}

	fmt.Fprintln(p.sum, len(c.Key), c.Before.GetModRevision(), len(c.Before.GetValue()), c.After == nil, len(c.After.GetValue()))
	p.sum.Write(slices.Concat(c.Key, c.Before.GetValue(), c.After.GetValue()))

	if err := p.applyLeasePolicy(ctx, c); err != nil || same(c.Before, c.After) {
		return err
	}
	createsObject := object != nil && c.Before == nil
	if same(current, c.After) || (createsObject && object.isBack(current)) {
		c.Skipped = ""
		p.Already++
		p.Irreversible = p.Irreversible || createsObject
		return nil
	}
	if c.Skipped == "" && current.GetModRevision() != c.Before.GetModRevision() {
		c.Skipped = p.conflict(*c)
	}
	if c.Skipped == "" && object != nil {
		if err := p.checkObject(ctx, object); err != nil {
			return err
		}
	}

	if c.Skipped == "" && object != nil {
		p.Irreversible = p.Irreversible || createsObject
		p.separate(object)
	}
	p.add(*c)
	if c.Skipped == "" {
		p.addWarnings(*c)
		if _, err := protodelim.MarshalTo(out, c.event()); err != nil {
			return spoolError(err)
		}
	}
	return p.opts.Report(*c)
}

// keep counts a change that the options exclude. If that hides a lost volume, it reports the change as skipped.
func (p *Plan) keep(c *Change, object *objectChange) error {
	if object != nil {
		c.Skipped = checkKeptClaim(object)
		p.addWarnings(*c)
	}

	if c.Skipped == "" {
		p.Kept++
		return nil
	}
	p.add(*c)
	return p.opts.Report(*c)
}

// conflict returns the reason for skipping a key that has changed after the preview.
func (p *Plan) conflict(c Change) Reason {
	if p.derived[string(c.Key)] {
		return Controlled
	}
	return Conflict
}

// same reports whether a revert has nothing to write between two records.
func same(a, b *mvccpb.KeyValue) bool {
	return (a == nil) == (b == nil) && bytes.Equal(a.GetValue(), b.GetValue()) && a.GetLease() == b.GetLease()
}

func (p *Plan) applyLeasePolicy(ctx context.Context, c *Change) error {
	lease := c.After.GetLease()
	hasLease := lease != 0 || c.Before.GetLease() != 0
	if p.opts.Leases == SkipLeased && hasLease {
		c.Skipped = Leased
	}
	if lease == 0 || c.Skipped != "" {
		return nil
	}

	if _, known := p.alive[lease]; !known && !p.opts.ForeignLeases {
		err := p.cluster.retry(ctx, func(ctx context.Context) error {
			resp, err := p.cluster.Client.TimeToLive(ctx, clientv3.LeaseID(lease))
			p.alive[lease] = err == nil && resp.TTL >= 0
			return err
		})
		if err != nil {
			return fmt.Errorf("look up lease %x: %w", lease, err)
		}
	}

	switch {
	case p.alive[lease]:
	case p.opts.Leases == DetachLeased:
		c.After = &mvccpb.KeyValue{Key: c.Key, Value: c.After.Value}
	default:
		c.Skipped = LeaseExpired
	}
	return nil
}

// event returns what Apply needs of a change.
func (c Change) event() *mvccpb.Event {
	e := &mvccpb.Event{Kv: c.After}
	if c.After == nil {
		e.Type = mvccpb.DELETE
		e.Kv = &mvccpb.KeyValue{Key: c.Key}
	}
	if c.Before != nil {
		e.PrevKv = &mvccpb.KeyValue{ModRevision: c.Before.ModRevision}
	}
	return e
}

// ChangeOf returns the change that an event made.
func ChangeOf(e *mvccpb.Event) Change {
	c := Change{Key: e.Kv.Key, Before: e.PrevKv}
	if e.Type == mvccpb.PUT {
		c.After = e.Kv
	}
	return c
}
