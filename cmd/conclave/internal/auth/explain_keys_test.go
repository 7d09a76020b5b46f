package auth

import (
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func TestNearest_ranking(t *testing.T) {
	roles := userRoles{"deleted": nil}
	for _, prefix := range []string{"/config/", "/config/shop-old/", "/config/shop/", "/jobs/"} {
		p := &authpb.Permission{Key: []byte(prefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(prefix))}
		roles[prefix] = &clientv3.AuthRoleGetResponse{Perm: []*authpb.Permission{p}}
	}
	for key, want := range map[string]string{
		"/config/shop": "/config/shop/", "/config/shop/a": "/config/shop/", "/config/s": "/config/",
		"jobs/a": "/jobs/", "/job": "/jobs/",
	} {
		if got := roles.nearest(keyAccess{key: key, write: true}); !strings.HasSuffix(got, "(role "+want+")") {
			t.Errorf("%s: got %q, want %s", key, got, want)
		}
	}
}
