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
// The target is any [Scan], such as that of a snapshot file.
//
// A plan creates deleted Kubernetes objects. It never deletes one, and overwrites only a single ConfigMap or Secret
// (kubernetes.go). To check what it creates, it also reads keys that it does not revert (keyspace.go):
//
//  1. Kubernetes must not delete a volume (volumes.go).
//  2. Nothing is written that the API server cannot read (readable.go).
//  3. With [Options.Namespace], an owner precedes what it owns, and one table orders the rest (kinds.go,
//     namespace_order.go). What a controller can recompute returns only with its owner (namespace_owners.go).
//
// [Backups] supplies what the cluster has compacted or has lost in a restore, by replaying a backup in a
// temporary directory.
//
// It must not know the command line, or how a member stores keys.
//
// Goroutines: [Cluster.History] has one that requests progress reports, and waits for it.
package revert
