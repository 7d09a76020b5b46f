package etcdwal

import "slices"

// A Request is an entry that may change the state file.
type Request struct {
	Entry
	kind    int32 // a key of subjectFields, or 0
	subject int64 // the revision of a compaction, or the ID of a lease
}

// Fields of etcd's InternalRaftRequest. Apart from the ID and the header, each holds one kind of request.
const (
	requestID               = 1
	v2Wrapper               = 2 // a request of the v2 API
	rangeRequest            = 3
	compactRequest          = 7
	grantRequest            = 8
	revokeRequest           = 9
	alarmRequest            = 10
	leaseCheckpointRequest  = 11
	requestHeader           = 100
	authenticateRequest     = 1012
	authStatusRequest       = 1013
	userGetRequest          = 1102
	userListRequest         = 1106
	roleListRequest         = 1107
	roleGetRequest          = 1202
	clusterVersionRequest   = 1300
	memberAttributesRequest = 1301
	downgradeInfoRequest    = 1302
	downgradeTestRequest    = 9900
)

// Fields of the individual requests.
const (
	compactRevision = 1
	grantLeaseID    = 2
	revokeLeaseID   = 1
	alarmAction     = 1
)

// alarmGet is the value of alarmAction that only lists the alarms.
const alarmGet = 0

// ignoredFields are the fields of InternalRaftRequest that do not count as writes. They change nothing in
// the state file, or only what members publish again when they start.
var ignoredFields = []int32{
	requestID, requestHeader,
	v2Wrapper, rangeRequest, leaseCheckpointRequest,
	authenticateRequest, authStatusRequest, userGetRequest, userListRequest, roleListRequest, roleGetRequest,
	clusterVersionRequest, memberAttributesRequest, downgradeInfoRequest, downgradeTestRequest,
}

// subjectFields maps a kind of request to its field that holds Request.subject.
var subjectFields = map[int32]int32{
	compactRequest: compactRevision,
	grantRequest:   grantLeaseID,
	revokeRequest:  revokeLeaseID,
}

// request converts an InternalRaftRequest that writes to a Request.
func (m message) request(at Entry) Request {
	for _, f := range m {
		subjectField, known := subjectFields[f.number]
		if !known {
			continue
		}
		if body, err := parse(f.data); err == nil {
			return Request{Entry: at, kind: f.number, subject: int64(body.number(subjectField))}
		}
	}
	return Request{Entry: at}
}

// writes reports whether a request may change the state file.
func (m message) writes() bool {
	if m.isV2() {
		return false
	}
	return slices.ContainsFunc(m, func(f field) bool {
		if f.number == alarmRequest {
			alarm, err := parse(f.data)
			return err != nil || alarm.number(alarmAction) != alarmGet
		}
		return !slices.Contains(ignoredFields, f.number)
	})
}
