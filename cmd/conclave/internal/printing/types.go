package printing

import (
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// EndpointHealth is the health of one endpoint. Its JSON form is etcdctl's.
type EndpointHealth struct {
	Endpoint string `json:"endpoint"`
	Health   bool   `json:"health"`
	Took     string `json:"took"`
	Error    string `json:"error,omitempty"`
}

// EndpointStatus is the status that one endpoint reports. Its JSON form is etcdctl's.
type EndpointStatus struct {
	Endpoint string                   `json:"Endpoint"`
	Status   *clientv3.StatusResponse `json:"Status"`
	Name     string                   `json:"-"` // of the member, for a terminal; may be empty
}

// EndpointHashKV is the hash of one endpoint's keys. Its JSON form is etcdctl's.
type EndpointHashKV struct {
	Endpoint string                   `json:"Endpoint"`
	HashKV   *clientv3.HashKVResponse `json:"HashKV"`
}

// RaftAnswer is the report of one endpoint or data directory.
type RaftAnswer struct {
	Endpoint string                 `json:"endpoint"`
	Report   *conclavepb.RaftReport `json:"report,omitempty"`
	Error    string                 `json:"error,omitempty"`
	Advised  bool                   `json:"-"` // Error says what to do
}

// SnapshotStatus is an offline.SnapshotStatus in the form of etcdutl's JSON.
type SnapshotStatus struct {
	Hash      uint32 `json:"hash"`
	Revision  int64  `json:"revision"`
	TotalKey  int    `json:"totalKey"`
	TotalSize int64  `json:"totalSize"`
	Version   string `json:"version"`
}

var snapshotHeader = []string{"hash", "revision", "total keys", "total size", "version"}

func (s SnapshotStatus) row() []string {
	return []string{
		fmt.Sprintf("%x", s.Hash), fmt.Sprint(s.Revision), fmt.Sprint(s.TotalKey), BytesText(s.TotalSize), s.Version,
	}
}
