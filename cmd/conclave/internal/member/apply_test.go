package member

import (
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/bootstrap"
)

func TestCompareMembers(t *testing.T) {
	member := func(name, url string, learner bool) *pb.Member {
		return &pb.Member{ID: 1, Name: name, PeerURLs: []string{url}, IsLearner: learner}
	}
	current := []*pb.Member{
		member("m1", "http://a:1", false), member("m2", "http://b:1", false), member("", "http://c:1", false),
		member("m9", "http://i:1", false), member("m10", "http://j:1", false), member("m11", "http://k:1", true),
	}

	for _, c := range []struct{ desired, surplus, missing, err string }{
		{"m1=http://A:1,m2=http://b:1,m3=http://c:1,m9=http://i:1,m10=http://j:1", "", "", ""},
		{"m1=http://a:1,m2=http://b:1,m3=http://c:1", "m10 m9", "", ""},
		{"m1=http://a:1,m2=http://b:1,m9=http://i:1,m10=http://j:1", "http://c:1", "", ""},
		{"m1=http://a:1,m2=http://b:1,m3=http://c:1,m9=http://i:1,m10=http://j:1,m21=http://u:1,m5=http://e:1", "", "m5 m21", ""},
		{"x=http://x:1", "", "", "none of the listed members is in this cluster, which has m1=http://a:1 "},
		{"m1=http://a:1,m2=http://other:1", "", "", `m2 has the peer URLs http://b:1 in the cluster, but http://other:1 in the list: correct the list, or run "conclave member update 1 --peer-urls=http://other:1"`},
	} {
		desired, err := bootstrap.ParseInitialCluster(c.desired)
		if err != nil {
			t.Fatal(err)
		}

		surplus, missing, err := compareMembers(current, desired)
		var surplusNames, missingNames []string
		for _, e := range surplus {
			surplusNames = append(surplusNames, nameOrURLs(e))
		}
		for _, p := range missing {
			missingNames = append(missingNames, p.Name)
		}
		wrongMessage := err != nil && !strings.Contains(err.Error(), c.err)
		if strings.Join(surplusNames, " ") != c.surplus || strings.Join(missingNames, " ") != c.missing || (err == nil) != (c.err == "") || wrongMessage {
			t.Errorf("%s: surplus %q, missing %q, %v; want %q, %q, %q", c.desired, surplusNames, missingNames, err, c.surplus, c.missing, c.err)
		}
	}
}
