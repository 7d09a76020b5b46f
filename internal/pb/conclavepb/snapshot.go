package conclavepb

// A client that calls etcd's Snapshot with this key and value in the metadata gets compressed values as
// they are in the state file. Members that do not know the key do not compress, and send the same.
const (
	SnapshotFormKey = "conclave-snapshot-form"
	SnapshotNative  = "native"
)

// SnapshotUnconfirmedKey is in the trailer of etcd's Snapshot call if no leader confirmed that the
// snapshot has every acknowledged write.
const SnapshotUnconfirmedKey = "conclave-snapshot-unconfirmed"
