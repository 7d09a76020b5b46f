package member

import (
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestLocalhostProblem(t *testing.T) {
	const local, remote = "http://localhost:2380", "http://192.0.2.2:2380"
	for _, tt := range []struct{ old, added, want string }{
		{local, remote, "member update a "},
		{remote, local, "member update b "},
		{local, "http://127.0.0.1:12380", ""},
		{remote, "http://m3:2380", ""},
	} {
		added := &pb.Member{ID: 0xb, PeerURLs: []string{tt.added}}
		p, found := localhostProblem([]*pb.Member{added, {ID: 0xa, PeerURLs: []string{tt.old}}}, added)
		if found != (tt.want != "") || !strings.Contains(p.Error(), tt.want) {
			t.Errorf("%s added to %s: %v", tt.added, tt.old, p)
		}
	}
}
