// Package revert reads the history of keys, and reverts keys to an earlier revision. It is an
// ordinary client, so it needs only the permissions of its caller. An import is a revert whose target
// comes from files.
//
// A revert has two phases. [Cluster.Plan] compares the target revision with the preview revision,
// and keeps the differences in a temporary file, so that a compaction cannot affect what was
// confirmed. [Plan.Apply] writes them in transactions, each of which requires that its keys are as
// they were at the preview revision. So a transaction can be repeated safely, and the two revisions
// are all that is needed to resume.
//
// The target is any [Scan], such as that of a snapshot file. With [Options.Namespace], the plan has the objects of
// one Kubernetes namespace. Four rules apply to Kubernetes objects, for which a plan also reads keys that it does not revert:
//
//  1. What a controller owns, it recomputes. The plan of a namespace leaves such objects alone, and reverts their owners
//     (namespace_owners.go). Any other plan only warns (controllers.go).
//  2. An owner precedes what it owns, and one table orders the rest of a namespace (kinds.go, namespace_order.go).
//  3. Kubernetes must not delete a volume (claims.go, volumes.go).
//  4. Nothing is written that the API server cannot read (readable.go).
//
// [Backups] supplies what the cluster has compacted or has lost in a restore, by replaying a backup in a
// temporary directory.
//
// It must not know the command line, or how a member stores keys.
//
// Goroutines: [Cluster.History] has one that requests progress reports, and waits for it.
package revert
