package etcdwal

// This file has the field numbers of the protobuf messages in etcd's log and snapshot files.
// Those of requests are in request.go and v2.go.

// Fields of walpb.Record.
const (
	recordType = 1
	recordCRC  = 2
	recordData = 3
)

// Fields of etcdserverpb.Metadata, the data of a kindMetadata record.
const (
	metadataMemberID  = 1
	metadataClusterID = 2
)

// Fields of raftpb.Entry, the data of a kindEntry record.
const (
	entryType  = 1
	entryTerm  = 2
	entryIndex = 3
	entryData  = 4
)

// hardStateCommit is a field of raftpb.HardState, the data of a kindState record.
const hardStateCommit = 3

// Fields of walpb.Snapshot, the data of a kindSnapshot record.
const (
	walSnapshotIndex = 1
	walSnapshotTerm  = 2
)

// Fields of raftpb.ConfChange, the data of an entryChange entry.
const (
	confChangeType     = 2
	confChangeMemberID = 3
	confChangeContext  = 4
)

// Fields of snappb.Snapshot, the content of a snapshot file.
const (
	snapshotFileCRC  = 1
	snapshotFileData = 2
)

// Fields of raftpb.Snapshot, the data of a snapshot file.
const (
	snapshotData     = 1
	snapshotMetadata = 2
)

// Fields of raftpb.SnapshotMetadata.
const (
	snapshotConfState = 1
	snapshotIndex     = 2
)

// learnersField is the field of raftpb.ConfState that lists the learners.
const learnersField = 2
