package main

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"path"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"
)

// cachePage is the size of the pages in which kube-apiserver fills its watch caches.
const cachePage = 10_000

// registry is the prefix of all keys of Kubernetes.
const registry = "/registry/"

// shapeOf returns what a message asks for, and the size of the value in it.
func shapeOf(method string, m rawMessage) (shapeKey, int, error) {
	var err error
	read := func(into proto.Message) { err = proto.Unmarshal(m, into) }

	key := shapeKey{}
	size := 0
	switch path.Base(method) {
	case "Txn":
		var req pb.TxnRequest
		read(&req)
		key, size = txnShape(&req)
	case "Range":
		var req pb.RangeRequest
		read(&req)
		key = rangeShape(&req)
	case "Watch":
		var req pb.WatchRequest
		read(&req)
		key = watchShape(&req)
	case "LeaseGrant":
		key.request = reqGrant
	case "Compact":
		key.request = reqCompact
	case "Status":
		key.request = reqStatus
	}

	if err == nil && key.request == "" {
		err = fmt.Errorf("the API server sent a %s of an unknown kind; add it to recorder_shapes.go", method)
	}
	return key, size, err
}

// txnShape returns an empty request for transactions that it does not know.
func txnShape(req *pb.TxnRequest) (key shapeKey, size int) {
	if len(req.Compare) != 1 || len(req.Success) != 1 || req.Compare[0].Result != pb.Compare_EQUAL {
		return key, 0
	}

	compare := req.Compare[0]
	put := req.Success[0].GetRequestPut()
	key.resource = resourceOf(compare.Key)
	gets := len(req.Failure) == 1 && req.Failure[0].GetRequestRange() != nil
	revision, ofRevision := compare.TargetUnion.(*pb.Compare_ModRevision)
	switch {
	case put != nil && !ofRevision && gets:
		key.request = reqMark
	case put != nil && revision.ModRevision == 0 && len(req.Failure) == 0:
		key.request = reqCreate
	case put != nil && gets:
		key.request = reqUpdate
	case req.Success[0].GetRequestDeleteRange() != nil && gets:
		key.request = reqDelete
	}

	if put.GetLease() != 0 && key.request != "" {
		key.request += " leased"
	}
	return key, len(put.GetValue())
}

func rangeShape(req *pb.RangeRequest) shapeKey {
	key := shapeKey{resource: resourceOf(req.Key)}
	switch prefix := bytes.Equal(req.RangeEnd, []byte(clientv3.GetPrefixRangeEnd(string(req.Key)))); {
	case len(req.RangeEnd) == 0 && !req.Serializable:
		key.request = reqGet
	case prefix && req.CountOnly:
		key.request = reqCount
	case req.Limit == cachePage && !req.Serializable && !req.KeysOnly:
		key.request = reqList
	}
	return key
}

func watchShape(req *pb.WatchRequest) (key shapeKey) {
	switch create := req.GetCreateRequest(); {
	case req.GetProgressRequest() != nil:
		key.request = reqProgress
	case create != nil && len(create.RangeEnd) == 0 && create.StartRevision > 0:
		key = shapeKey{reqFollow, resourceOf(create.Key)}
	case create != nil && create.PrevKv && create.ProgressNotify && !create.Fragment && create.StartRevision > 0:
		key = shapeKey{reqWatch, resourceOf(create.Key)}
	}
	return key
}

// resourceOf returns the first part of a key below /registry/, or the first two if the first is
// the name of a group.
func resourceOf(key []byte) string {
	parts := strings.Split(strings.TrimPrefix(string(key), registry), "/")
	if len(parts) > 1 && strings.Contains(parts[0], ".") {
		return parts[0] + "/" + parts[1]
	}
	return parts[0]
}

// minFrequency is how often a request must come for each cause, to belong to it. Others are of the
// programs themselves.
const minFrequency = 0.03

// summarize returns the requests about the given resources, or about all without any. They had n
// causes.
func summarize(seen map[shapeKey][]int, n int, resources ...string) (rows []recorded) {
	for key, all := range seen {
		times := math.Round(float64(len(all))/float64(n)*100) / 100
		excluded := len(resources) > 0 && !slices.Contains(resources, key.resource)
		if times < minFrequency || excluded {
			continue
		}

		row := recorded{Request: key.request, Resources: []string{key.resource}, Times: times, Bytes: sizesOf(all)}
		same := slices.IndexFunc(rows, func(r recorded) bool {
			return r.Request == row.Request && r.Times == times && r.Bytes == nil && row.Bytes == nil
		})
		if same < 0 {
			rows = append(rows, row)
		} else {
			rows[same].Resources = append(rows[same].Resources, key.resource)
		}
	}

	for _, r := range rows {
		slices.Sort(r.Resources)
	}
	slices.SortFunc(rows, func(a, b recorded) int {
		return cmp.Or(cmp.Compare(a.Resources[0], b.Resources[0]), cmp.Compare(a.Request, b.Request))
	})
	return rows
}
