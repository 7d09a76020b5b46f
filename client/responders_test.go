package client

import (
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestResponders_warnOnceIfAMemberIsMissed(t *testing.T) {
	var warnings []string
	r := NewResponders([]*pb.Member{
		{ID: 1, ClientURLs: []string{"floating"}},
		{ID: 2, ClientURLs: []string{"m2", "m2-v6"}},
		{ID: 3, ClientURLs: []string{"m3"}},
	}, func(text string) { warnings = append(warnings, text) })

	r.record("m2", 2)
	r.record("m2-v6", 2)
	r.record("m3", 3)
	if len(warnings) > 0 {
		t.Fatalf("two URLs of one member: %q", warnings)
	}

	r.record("floating", 3)
	r.record("floating", 3)
	if len(warnings) != 1 || !strings.Contains(warnings[0], "floating and m3 both reach member 3") {
		t.Errorf("got %q", warnings)
	}
}
