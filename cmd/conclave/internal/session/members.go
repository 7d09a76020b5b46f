package session

import (
	"context"
	"errors"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
)

// findMember is client.FindMember for the current members of the cluster.
func findMember(ctx context.Context, cl *clientv3.Client, nameOrID string) (*pb.Member, error) {
	// An ID always means the same member, so it needs no quorum. A name may have moved to another.
	if id, err := strconv.ParseUint(nameOrID, 16, 64); err == nil {
		list, err := cl.MemberList(ctx, clientv3.WithSerializable())
		if err != nil {
			return nil, err
		}
		if m, err := client.FindMember(list.Members, nameOrID); err == nil && m.GetID() == id {
			return m, nil
		}
	}

	list, err := cl.MemberList(ctx)
	if err != nil {
		return nil, err
	}
	m, err := client.FindMember(list.Members, nameOrID)
	return m, exit.With(exit.BadArgs, err)
}

// MemberID returns the ID for a member's name or ID. It leaves it to the cluster to reject an
// unknown ID.
func (s *Session) MemberID(ctx context.Context, cl *clientv3.Client, nameOrID string) (uint64, error) {
	id, parseErr := strconv.ParseUint(nameOrID, 16, 64)
	if cmdline.Strict(s.CLI.App) {
		return id, exit.With(exit.BadArgs, parseErr)
	}
	m, err := findMember(ctx, cl, nameOrID)
	if parseErr == nil && errors.Is(err, client.ErrNoMember) {
		return id, nil
	}
	return m.GetID(), err
}
