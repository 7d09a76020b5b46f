package client

import (
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Grants summarizes the roles of a user.
type Grants struct {
	Root   bool // if set, the other fields are not
	Keys   bool // it has a permission on some key
	Rights []string
}

// None reports whether the roles allow nothing.
func (g Grants) None() bool { return !g.Root && !g.Keys && len(g.Rights) == 0 }

// GrantsOf reads the roles of a user. Only root may read those of others.
func GrantsOf(ctx context.Context, cl *clientv3.Client, name string) (g Grants, err error) {
	user, err := cl.UserGet(ctx, name)
	if err != nil {
		return g, err
	}
	if slices.Contains(user.Roles, auth.Root) {
		return Grants{Root: true}, nil
	}

	for _, name := range user.Roles {
		role, err := cl.RoleGet(ctx, name)
		if err != nil {
			return g, err
		}
		rights, err := conclavepb.RightsOf((*pb.AuthRoleGetResponse)(role))
		if err != nil {
			return g, err
		}
		g.Keys = g.Keys || len(role.Perm) > 0
		g.Rights = append(g.Rights, rights...)
	}
	return g, nil
}
