package overload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	megabyte  = 1_000_000
	keysPerMB = 20

	listPrefix    = loadPrefix + "list/" // written once, before the first round
	historyPrefix = loadPrefix + "history/"
	burstKey      = loadPrefix + "burst"
	smallKey      = loadPrefix + "small"
)

// newValue returns a value of which a quarter is random, so that the backups of a long run stay small.
func newValue(size int) []byte {
	value := make([]byte, size)
	for i := range size / 4 {
		value[i] = byte(rand.Uint32())
	}
	return value
}

func keyAt(prefix string, index int) string { return fmt.Sprintf("%s%06d", prefix, index) }

func prefixEnd(prefix string) []byte { return []byte(clientv3.GetPrefixRangeEnd(prefix)) }

// listOf returns the request for the first megabytes of listPrefix.
func listOf(megabytes int) *pb.RangeRequest {
	return &pb.RangeRequest{Key: []byte(listPrefix), RangeEnd: []byte(keyAt(listPrefix, megabytes*keysPerMB))}
}

// fill writes keys below a prefix, one megabyte at a time, and returns the revision of the first write.
func (c *cluster) fill(prefix string, megabytes int) (first int64, err error) {
	for mb := range megabytes {
		var puts []clientv3.Op
		for i := range keysPerMB {
			puts = append(puts, clientv3.OpPut(keyAt(prefix, mb*keysPerMB+i), string(newValue(megabyte/keysPerMB))))
		}
		err := c.retry(func(ctx context.Context) error {
			resp, err := c.admins[0].Txn(ctx).Then(puts...).Commit()
			if err == nil && first == 0 {
				first = resp.Header.Revision
			}
			return err
		})
		if err != nil {
			return 0, fmt.Errorf("fill %s: %w", prefix, err)
		}
	}
	return first, nil
}

func (c *cluster) compact(revision int64) error {
	return c.retry(func(ctx context.Context) error {
		_, err := c.admins[0].Compact(ctx, revision)
		if errors.Is(err, rpctypes.ErrCompacted) {
			return nil
		}
		return err
	})
}
