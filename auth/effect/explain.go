package effect

import (
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/conclave-kv/conclave/auth"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Explain returns the roles that allow a user to read or write keys while authentication is enabled.
func Explain(v *auth.View, r *pb.AccessExplainRequest) *pb.AccessExplainResponse {
	user := v.User(r.GetUser())
	permissions := map[string][]*authpb.Permission{}
	for _, name := range rolesOf(user) {
		permissions[name] = nil // the role root need not exist
		if role := v.Role(name); role != nil {
			permissions[name] = role.Permissions()
		}
	}

	var roles []string
	for _, reason := range auth.Explain(permissions, r.GetWrite(), r.GetKey(), r.GetRangeEnd()) {
		roles = append(roles, reason.Role)
	}
	slices.Sort(roles)
	return &pb.AccessExplainResponse{Exists: user != nil, Roles: slices.Compact(roles)}
}
