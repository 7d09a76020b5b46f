//go:build linux

package rig

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// MoveLeader transfers leadership to the member behind the next endpoint, and waits until it leads.
func (c *Cluster) MoveLeader(ctx context.Context) error {
	members := c.members()
	if len(members) == 1 {
		return errors.New("a single member cannot transfer leadership")
	}
	leader, err := leaderAmong(ctx, members)
	if err != nil {
		return err
	}
	return c.moveLeaderTo(ctx, members[(slices.Index(members, leader)+1)%len(members)])
}

func (c *Cluster) moveLeaderTo(ctx context.Context, target *member) error {
	return await(ctx, target.Name+" to lead", func(ctx context.Context) error {
		leader, err := c.leader(ctx)
		if err != nil || leader == target {
			return err
		}
		status, err := target.status(ctx)
		if err == nil {
			_, err = leader.maintenance().MoveLeader(ctx, &pb.MoveLeaderRequest{TargetID: status.GetHeader().GetMemberId()})
		}
		return errors.Join(fmt.Errorf("%s led", leader.Name), err)
	})
}

// moveLeaderOften transfers leadership at least three times, and for at least Options.Hold.
func moveLeaderOften(ctx context.Context, c *Cluster) error {
	for n, start := 0, time.Now(); n < 3 || time.Since(start) < c.o.Hold; n++ {
		if err := errors.Join(c.MoveLeader(ctx), sleep(ctx, time.Duration(c.random.IntN(400))*time.Millisecond)); err != nil {
			return err
		}
	}
	return nil
}

// replaceMember removes a running member, and then adds a new one.
func replaceMember(ctx context.Context, c *Cluster) error {
	old, err := c.victim(ctx)
	if err != nil {
		return err
	}
	rest := c.others(old)
	if err := c.remove(ctx, c.pick(rest), old); err != nil {
		return err
	}
	if err := c.continueWithout(ctx, old); err != nil {
		return err
	}
	added, err := c.add(ctx, rest, false)
	if err == nil {
		c.replace(old, added)
	}
	return err
}

// promoteLearner adds a learner, promotes it, and then removes another member.
func promoteLearner(ctx context.Context, c *Cluster) error {
	old, err := c.victim(ctx)
	if err != nil {
		return err
	}

	added, err := c.add(ctx, c.members(), true)
	if err != nil {
		return err
	}

	err = changeMember(ctx, old, added, "promoted", func(e *pb.Member) bool { return e != nil && !e.GetIsLearner() },
		func(ctx context.Context, cluster pb.ClusterClient, e *pb.Member) error {
			_, err := cluster.MemberPromote(ctx, &pb.MemberPromoteRequest{ID: e.GetID()})
			return err
		})
	if err != nil {
		return err
	}

	if err := errors.Join(awaitServing(ctx, added), c.hold(ctx)); err != nil {
		return err
	}
	c.replace(old, added)
	return c.remove(ctx, added, old)
}

// replace puts a new member behind the endpoint of an old one.
func (c *Cluster) replace(old, added *member) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.slots[slices.Index(c.slots, old)] = added
}

// add adds a new host to the members, and starts it.
func (c *Cluster) add(ctx context.Context, members []*member, learner bool) (*member, error) {
	m, err := c.newMember()
	if err != nil {
		return nil, err
	}
	err = changeMember(ctx, c.pick(members), m, "added", func(e *pb.Member) bool { return e != nil },
		func(ctx context.Context, cluster pb.ClusterClient, _ *pb.Member) error {
			_, err := cluster.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{m.PeerURL}, IsLearner: learner})
			return err
		})
	if err != nil {
		return nil, err
	}
	m.Args = append(m.Args, "--initial-cluster", initialCluster(append(members, m)), "--initial-cluster-state", "existing")
	return m, launch(m)
}

// remove removes a member through another one, and waits until it exits.
func (c *Cluster) remove(ctx context.Context, via, m *member) error {
	err := changeMember(ctx, via, m, "removed", func(e *pb.Member) bool { return e == nil },
		func(ctx context.Context, cluster pb.ClusterClient, e *pb.Member) error {
			_, err := cluster.MemberRemove(ctx, &pb.MemberRemoveRequest{ID: e.GetID()})
			return err
		})
	if err != nil {
		return err
	}
	return m.awaitExit(ctx, func(context.Context) {})
}

// changeMember repeats a request through via until the member list shows its result. Both functions
// receive m's entry in that list, or nil.
func changeMember(ctx context.Context, via, m *member, result string, done func(*pb.Member) bool,
	request func(context.Context, pb.ClusterClient, *pb.Member) error,
) error {
	cluster := pb.NewClusterClient(via.conn)
	return await(ctx, m.Name+" to be "+result, func(ctx context.Context) error {
		list, err := cluster.MemberList(ctx, &pb.MemberListRequest{Linearizable: true})
		if err != nil {
			return errors.Join(err, via.exited())
		}

		var entry *pb.Member
		for _, e := range list.GetMembers() {
			if slices.Contains(e.GetPeerURLs(), m.PeerURL) {
				entry = e
			}
		}

		if done(entry) {
			return nil
		}
		return errors.Join(fmt.Errorf("it is listed as {%v}", entry), request(ctx, cluster, entry))
	})
}
