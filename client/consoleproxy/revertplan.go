package consoleproxy

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/conclave-kv/conclave/client/revert"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// maxListed is the number of keys that a preview or a result names.
const maxListed = 100

// revertTarget is all that a page can say about a revert.
type revertTarget struct {
	Prefix   []byte `json:"prefix"`
	Revision int64  `json:"revision,string"`
}

// listedKey is a key that differs from the target.
type listedKey struct {
	Key     []byte `json:"key"`
	Change  string `json:"change"`
	Skipped string `json:"skipped,omitempty"` // the reason
}

// keyList collects the first keys of a plan. As in conclave revert, deletions come first, so that the limit does not hide them.
type keyList struct {
	deletions, others []listedKey
	total             int64
}

func (l *keyList) add(c revert.Change) {
	l.total++
	listed := listedKey{Key: slices.Clone(c.Key), Change: c.Verb()}
	if c.Skipped != "" {
		listed.Skipped = c.Skipped.Text()
	}

	list := &l.others
	if c.After == nil && c.Skipped == "" {
		list = &l.deletions
	}
	if len(*list) < maxListed {
		*list = append(*list, listed)
	}
}

// skippedKeys is the number of keys that are skipped for one reason.
type skippedKeys struct {
	Reason string `json:"reason"`
	Count  int64  `json:"count"`
}

// summary has the numbers and the first keys of a preview or a result.
type summary struct {
	Created  int64         `json:"created"`
	Changed  int64         `json:"changed"`
	Deleted  int64         `json:"deleted"`
	Failed   int64         `json:"failed"` // skipped, although they should have been written
	Skipped  []skippedKeys `json:"skipped,omitempty"`
	Keys     []listedKey   `json:"keys,omitempty"`
	Unlisted int64         `json:"unlisted"`
}

func summarize(counts revert.Counts, list keyList) summary {
	s := summary{Created: counts.Created, Changed: counts.Changed, Deleted: counts.Deleted, Failed: counts.Failed()}
	for _, reason := range slices.Sorted(maps.Keys(counts.Skipped)) {
		s.Skipped = append(s.Skipped, skippedKeys{Reason: reason.Text(), Count: counts.Skipped[reason]})
	}

	keys := slices.Concat(list.deletions, list.others)
	s.Keys = keys[:min(len(keys), maxListed)]
	s.Unlisted = list.total - int64(len(s.Keys))
	return s
}

// revertPreview describes a plan to the page. It does not change.
type revertPreview struct {
	revertTarget
	summary
	ID              string `json:"id"`
	PreviewRevision int64  `json:"preview_revision,string"`
	Kubernetes      bool   `json:"kubernetes"`        // Kubernetes objects differ, so only the command may apply it
	Command         string `json:"command,omitempty"` // applies or resumes the same plan
}

// revertPlan is a plan with its preview. Its owner closes it.
type revertPlan struct {
	*revert.Plan
	preview revertPreview
	user    string
	cluster *revert.Cluster // through which Plan reads and writes
	list    keyList         // what Plan has reported since the last summary

	// The digests of the planned writes, and of the writes that would undo them.
	writes, inverse hash.Hash
}

// newRevertPlan compares the keys with a target, like conclave revert --prefix --to-rev. previewRevision is its
// --preview-rev, or 0.
func newRevertPlan(ctx context.Context, caller revertCaller, target revertTarget, previewRevision int64) (*revertPlan, error) {
	cluster, err := caller.connect()
	if err != nil {
		return nil, err
	}
	defer cluster.Client.Close() //nolint:errcheck // it has only read

	ctx, cancel := context.WithCancel(ctx) // ends the scan of the target
	defer cancel()

	keys := revert.Prefix(string(target.Prefix))
	current, err := cluster.Revision(ctx, keys)
	if err != nil {
		return nil, err
	}
	if err := cluster.Readable(ctx, keys, target.Revision); err != nil {
		return nil, unreadableError(target.Revision, err)
	}
	if previewRevision == 0 {
		previewRevision = current
	}

	p := &revertPlan{user: caller.user, cluster: cluster, writes: sha256.New(), inverse: sha256.New()}
	p.Plan, err = cluster.Plan(ctx, revert.Options{
		Keys: keys, Target: cluster.Scan(ctx, keys, target.Revision), Preview: previewRevision, Current: current,
		Leases: revert.SkipLeased, Report: p.report,
	})
	if err != nil {
		return nil, fmt.Errorf("cannot prepare the revert: %w", err)
	}

	p.preview = revertPreview{
		revertTarget: target, summary: p.takeSummary(p.Counts), ID: rand.Text(), PreviewRevision: previewRevision,
		Kubernetes: p.KubernetesObjects > 0, Command: resumeCommand(target, previewRevision, p.ID()),
	}
	return p, nil
}

func unreadableError(revision int64, err error) error {
	if errors.Is(err, rpctypes.ErrCompacted) {
		return fmt.Errorf("cannot read revision %d: %w; conclave revert can read it from a backup or a snapshot", revision, err)
	}
	return fmt.Errorf("cannot read revision %d: %w", revision, err)
}

func (p *revertPlan) report(c revert.Change) error {
	p.list.add(c)
	if c.Skipped == "" {
		addWrite(p.writes, c.Key, c.Before, c.After)
		addWrite(p.inverse, c.Key, c.After, c.Before)
	}
	return nil
}

// addWrite adds the change of a key from one value to another to a digest. A nil record means that the key is absent.
func addWrite(digest hash.Hash, key []byte, from, to *mvccpb.KeyValue) {
	fmt.Fprintf(digest, "%d %t %d %t %d ", len(key), from != nil, len(from.GetValue()), to != nil, len(to.GetValue()))
	digest.Write(slices.Concat(key, from.GetValue(), to.GetValue()))
}

// undoes reports whether a plan consists of exactly the writes that undo those of another.
func (p *revertPlan) undoes(other *revertPlan) bool {
	return bytes.Equal(p.writes.Sum(nil), other.inverse.Sum(nil))
}

// takeSummary returns the summary of the keys that were reported so far, and starts a new list.
func (p *revertPlan) takeSummary(counts revert.Counts) summary {
	s := summarize(counts, p.list)
	p.list = keyList{}
	return s
}

// apply writes the plan with the credentials of the request that confirmed it. Those of the preview may have expired.
func (p *revertPlan) apply(ctx context.Context, caller revertCaller, progress func(done int64)) (revert.Result, error) {
	cluster, err := caller.connect()
	if err != nil {
		return revert.Result{}, err
	}
	defer cluster.Client.Close() //nolint:errcheck // Apply reports the outcome

	*p.cluster = *cluster
	return p.Apply(ctx, progress)
}

// resumeCommand returns the command that applies a plan, without the flags that select the cluster. It returns "" if
// no argument can express the prefix.
func resumeCommand(target revertTarget, previewRevision int64, planID string) string {
	prefix := string(target.Prefix)
	if strings.Contains(prefix, "\x00") {
		return ""
	}

	words := []string{
		"conclave", "revert", "--to-rev", strconv.FormatInt(target.Revision, 10),
		"--preview-rev", strconv.FormatInt(previewRevision, 10), "--preview-id", planID, "--prefix",
	}
	if strings.HasPrefix(prefix, "-") {
		words = append(words, "--")
	}
	return term.ShellJoin(append(words, prefix))
}
