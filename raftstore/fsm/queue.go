package fsm

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/bootstrap/discovery/registry"
	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// Bounds on the changes that are applied and not yet in the state file.
const (
	// At dueRecords or dueBytes, the changes should be committed at once. A larger
	// transaction would only make everyone wait longer.
	dueRecords = 10_000
	dueBytes   = 16 << 20
	// maxBacklog is how many bytes may wait for the disk before applying waits too. They are
	// in memory, in addition to all keys. A log that grows by 50 MB/s fills this in five
	// seconds without a commit. Machine.Backlog lets proposers stop before.
	maxBacklog = 256 << 20
)

// changeSet holds the changes of one publication, and its position in the log. Parts without a
// change are nil or empty.
type changeSet struct {
	at             position
	keys           *kv.Changes
	auth           *auth.Changes
	ledger         *ledger.Changes
	discovery      *registry.Changes
	members        *Members
	alarms         *Alarms
	downgrade      *Downgrade
	anchors        []anchorChange
	times          *timesChange
	following      *Following
	clusterVersion string
	level          uint32 // 0: not changed
	incarnation    string
	branch         Branch
	mark           *mark // members compare their files at this position
	otherBytes     int   // bytes of the requests that changed other things than keys
}

// write writes the set. lastAuth are the last changes of users and roles in the transaction.
func (c *changeSet) write(tx *bbolt.Tx, values *kv.Compressor, lastAuth *auth.Changes) error {
	var errs []error
	if c.keys != nil {
		errs = append(errs, c.keys.Write(tx, values))
	}
	if c.auth != nil {
		errs = append(errs, c.auth.Write(tx, lastAuth))
	}
	if c.ledger != nil {
		errs = append(errs, c.ledger.Write(tx))
	}
	if c.discovery != nil {
		errs = append(errs, c.discovery.Write(tx))
	}

	if c.members != nil {
		errs = append(errs, c.members.write(tx))
	}
	if c.alarms != nil {
		errs = append(errs, c.alarms.write(tx))
	}
	if c.downgrade != nil {
		errs = append(errs, c.downgrade.write(tx))
	}
	if len(c.anchors) > 0 {
		errs = append(errs, writeAnchors(tx, c.anchors))
	}
	if c.times != nil {
		errs = append(errs, c.times.write(tx))
	}
	if c.following != nil {
		errs = append(errs, c.following.write(tx))
	}

	if c.level != 0 {
		errs = append(errs, writeLevel(tx, c.level))
	}
	if c.incarnation != "" {
		errs = append(errs, digest.Put(tx, bucketConclave, keyIncarnation, []byte(c.incarnation)))
	}
	if c.branch.ID != "" {
		errs = append(errs, digest.Put(tx, bucketConclave, keyBranch, c.branch.row()))
	}
	if c.clusterVersion != "" {
		errs = append(errs, digest.Put(tx, bucketCluster, keyClusterVersion, []byte(c.clusterVersion)))
	}

	return errors.Join(errs...)
}

// lastAuthOf returns the last changes of users and roles in sets, nil if there are none.
func lastAuthOf(sets []*changeSet) *auth.Changes {
	for _, set := range slices.Backward(sets) {
		if set.auth != nil {
			return set.auth
		}
	}
	return nil
}

// records returns how many records the set writes, including the position.
func (c *changeSet) records() int {
	if c.keys == nil {
		return 1
	}
	return 1 + c.keys.Len()
}

// setBytes is about how much memory a set takes without its records, in bytes.
const setBytes = 256

// bytes returns about how much memory the set takes.
func (c *changeSet) bytes() int64 {
	n := setBytes + c.otherBytes
	if c.keys != nil {
		n += c.keys.Bytes()
	}
	if c.auth != nil {
		n += c.auth.Bytes()
	}
	return int64(n)
}

// queue holds change sets between apply and commit.
type queue struct {
	mu         sync.Mutex
	sets       []*changeSet
	records    int
	pending    int64         // bytes of sets
	spaceFreed chan struct{} // closed when backlog has fallen; nil: nobody waits
	closed     bool          // nothing will be committed any more

	backlog atomic.Int64 // bytes of sets and of those being committed
}

func (q *queue) push(c *changeSet) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.sets = append(q.sets, c)
	q.records += c.records()
	q.pending += c.bytes()
	q.backlog.Add(c.bytes())
}

// txRecordBytes is about how much memory bbolt needs for a record besides its content.
const txRecordBytes = 128

// drain removes the sets for one transaction: as many as fit into txBytes, but at least one, and none after a
// mark. The caller calls done when they are in the file.
func (q *queue) drain(txBytes int64) (sets []*changeSet, bytes int64) {
	q.mu.Lock()
	defer q.mu.Unlock()

	n := 0
	records := 0
	for _, c := range q.sets {
		txSize := bytes + c.bytes() + int64(records+c.records())*txRecordBytes
		if n > 0 && txSize > txBytes {
			break
		}
		n++
		records += c.records()
		bytes += c.bytes()
		if c.mark != nil {
			break
		}
	}

	sets, q.sets = q.sets[:n], slices.Clone(q.sets[n:])
	q.records -= records
	q.pending -= bytes
	return sets, bytes
}

// len returns the number of sets.
func (q *queue) len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.sets)
}

// done releases the bytes of drained sets.
func (q *queue) done(bytes int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.backlog.Add(-bytes)
	q.wake()
}

// close wakes all goroutines that wait for the backlog to shrink, because no further commit will happen.
func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.wake()
}

func (q *queue) wake() {
	if q.spaceFreed != nil {
		close(q.spaceFreed)
		q.spaceFreed = nil
	}
}

// full returns nil if the backlog is below limit or the queue is closed. Otherwise it returns a channel that is
// closed when the caller should check again.
func (q *queue) full(limit int64) <-chan struct{} {
	if q.backlog.Load() < limit {
		return nil
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed || q.backlog.Load() < limit {
		return nil
	}
	if q.spaceFreed == nil {
		q.spaceFreed = make(chan struct{})
	}
	return q.spaceFreed
}

func (q *queue) size() (records int, bytes int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.records, q.pending
}
