package auth

import (
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// One operation grants a role 3,000 permissions.
func BenchmarkRoleGrantPermission(b *testing.B) {
	for b.Loop() {
		s := new(View).Fork()
		must(b, s.RoleAdd(&pb.AuthRoleAddRequest{Name: "r"}))
		for n := range 3000 {
			p := perm(readWrite, fmt.Sprintf("tenants/%d/", n), fmt.Sprintf("tenants/%d0", n))
			must(b, s.RoleGrantPermission(&pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: p}))
			s.Freeze()
		}
	}
}
