package keys

import (
	"context"
	"errors"
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/revert"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// A Snapshot is the target of revert --to-snapshot.
type Snapshot struct {
	Scan        revert.Scan
	Revision    int64
	Incarnation string // empty for etcd's snapshots
	Close       func()
}

// A SnapshotOpener verifies a snapshot, and reads a range of its keys.
type SnapshotOpener func(c *cli.Context, path string, keys revert.Keys) (*Snapshot, error)

// planSnapshot compares the keys with those of --to-snapshot.
func (j *revertJob) planSnapshot(ctx context.Context) (*revert.Plan, error) {
	timed, cancel := j.Timeout()
	defer cancel()
	incarnation, err := client.Incarnation(timed, j.cluster.Client)
	if err != nil {
		return nil, err
	}

	file, err := j.openSnapshot(j.CLI, j.snapshot, j.Keys)
	if err != nil {
		return nil, fmt.Errorf("cannot read --to-snapshot: %w", err)
	}
	defer file.Close()

	own := incarnation != "" && incarnation == file.Incarnation
	if !own && j.Leases == revert.IncludeLeased {
		return nil, errors.New("cannot use --leased-keys include: the snapshot may be another cluster's, whose lease IDs mean other leases\n" +
			"To write such keys without a lease, so that they never expire, pass --leased-keys detach")
	}
	j.ForeignLeases = !own
	j.toRev = file.Revision
	plan, err := j.compare(ctx, file.Scan)
	if err != nil {
		return nil, err
	}

	doubt := originDoubt(plan, file.Incarnation, incarnation)
	j.result["same_cluster"] = doubt == ""
	if doubt != "" {
		session.Warn(j.CLI, "the snapshot may be another cluster's: "+doubt)
	}
	return plan, nil
}

// originDoubt says why a snapshot is not known to be the cluster's, or returns "". Its arguments are incarnation IDs.
func originDoubt(plan *revert.Plan, file, cluster string) string {
	switch {
	case plan.OtherKubernetes:
		return "its namespace kube-system has another UID"
	case plan.SameKubernetes:
		return ""
	case file == "" || cluster == "":
		return "the file or the cluster has no incarnation ID to compare, as with etcd"
	case file != cluster:
		return fmt.Sprintf("it has incarnation %q, and the cluster has %q; a restore also changes the incarnation", file, cluster)
	}
	return ""
}

// suggestSnapshot adds a remedy to an error about compacted history.
func suggestSnapshot(err error) error {
	if isCompacted(err) {
		return fmt.Errorf("%w\nTo revert to a snapshot file instead, use --to-snapshot FILE", err)
	}
	return err
}
