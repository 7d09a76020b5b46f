package client

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

const (
	// identifyTimeout bounds the wait for one endpoint of a list. The others may be enough to work with.
	identifyTimeout = 3 * time.Second
	// probeTTL is the TTL of SameCluster's lease in seconds: longer than its callers wait.
	probeTTL = 90
)

// Identity tells clusters apart. Equal cluster IDs are not enough: an empty or restored
// cluster with the same flags has the same one.
type Identity struct {
	ClusterID uint64 `json:"clusterID,string"`
	// Incarnation is empty for etcd.
	Incarnation string `json:"incarnation,omitempty"`
}

// differs reports whether the two are known to be different clusters.
func (a Identity) differs(b Identity) bool {
	bothKnown := a.Incarnation != "" && b.Incarnation != ""
	return a.ClusterID != b.ClusterID || (bothKnown && a.Incarnation != b.Incarnation)
}

// ReplacedBy reports whether a cluster that was a cannot have become b. A cluster gets its
// incarnation ID once, and never loses it.
func (a Identity) ReplacedBy(b Identity) bool {
	lostIncarnation := a.Incarnation != "" && b.Incarnation == ""
	return a.differs(b) || lostIncarnation
}

func (a Identity) String() string {
	if a.Incarnation == "" {
		return fmt.Sprintf("cluster %x", a.ClusterID)
	}
	return fmt.Sprintf("cluster %x, incarnation %s", a.ClusterID, a.Incarnation)
}

// upgradeStatus returns nil for a server without that service.
func upgradeStatus(ctx context.Context, cl *clientv3.Client) (*conclavepb.UpgradeStatusResponse, error) {
	st, err := conclavepb.NewUpgradeClient(cl.ActiveConnection()).Status(ctx, &conclavepb.UpgradeStatusRequest{}, WaitForReady)
	if status.Code(err) == codes.Unimplemented {
		return nil, nil
	}
	return st, rpctypes.Error(err)
}

// Incarnation returns a cluster's incarnation ID, or "" if it has none.
func Incarnation(ctx context.Context, cl *clientv3.Client) (string, error) {
	st, err := upgradeStatus(ctx, cl)
	return st.GetIncarnation(), err
}

// BackupBranch returns the ID in the names of a cluster's backups, or "" if it has none.
func BackupBranch(ctx context.Context, cl *clientv3.Client) (string, error) {
	st, err := upgradeStatus(ctx, cl)
	return cmp.Or(st.GetBackupBranch(), st.GetIncarnation()), err
}

// Identify returns a cluster's identity and its current revision, by a linearizable read of a
// key that the caller may read.
func Identify(ctx context.Context, cl *clientv3.Client, key string) (id Identity, revision int64, err error) {
	r, err := cl.Get(ctx, key, clientv3.WithCountOnly())
	if err != nil {
		return id, 0, err
	}
	id.ClusterID = r.Header.ClusterId
	id.Incarnation, err = Incarnation(ctx, cl)
	return id, r.Header.Revision, err
}

// SameCluster reports whether what is written to dest arrives in source. Addresses cannot tell,
// and IDs only in part: etcd has no incarnation, and a cluster that follows another one forwards
// writes to it. So it grants a lease with a random ID at dest, which changes no key and no
// revision, and looks for the lease at the source. key is one that the caller may read there.
func SameCluster(ctx context.Context, source, dest *clientv3.Client, key string) (bool, error) {
	id := rand.Int64N(math.MaxInt64) + 1
	if _, err := clientv3.RetryLeaseClient(dest).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id, TTL: probeTTL}, WaitForReady); err != nil {
		return false, rpctypes.Error(err)
	}
	defer dest.Revoke(ctx, clientv3.LeaseID(id)) //nolint:errcheck // otherwise it expires

	// After a linearizable read, the source has applied the grant if it has it.
	if _, err := source.Get(ctx, key, clientv3.WithCountOnly()); err != nil {
		return false, err
	}
	lease, err := source.TimeToLive(ctx, clientv3.LeaseID(id))
	if err != nil {
		return false, err
	}
	return lease.GrantedTTL > 0, nil
}

// CheckOneCluster fails if two of the endpoints belong to different clusters. It also returns the
// endpoints that did not say which cluster they belong to.
func (o *Options) CheckOneCluster(ctx context.Context, endpoints []string) (unknown []string, err error) {
	if len(endpoints) < 2 {
		return nil, nil
	}

	ids := make([]Identity, len(endpoints))
	var wg sync.WaitGroup
	for i, ep := range endpoints {
		wg.Go(func() { ids[i] = o.identityAt(ctx, ep) })
	}
	wg.Wait()

	for i, id := range ids {
		if id.ClusterID == 0 {
			unknown = append(unknown, endpoints[i])
			continue
		}
		for j, other := range ids[:i] {
			if other.ClusterID != 0 && other.differs(id) {
				return nil, fmt.Errorf("%s (%v) and %s (%v) belong to different clusters: list the members of only one cluster", endpoints[j], other, endpoints[i], id)
			}
		}
	}
	return unknown, nil
}

// identityAt returns as much of its cluster's identity as an endpoint reports in time.
func (o *Options) identityAt(ctx context.Context, endpoint string) (id Identity) {
	ctx, cancel := context.WithTimeout(ctx, identifyTimeout)
	defer cancel()

	cfg, err := o.Config([]string{endpoint})
	if err != nil {
		return id
	}
	cfg.Context = ctx // also bounds the login
	cl, _, err := o.Open(cfg, o.Dial)
	if err != nil {
		return id
	}
	defer cl.Close() //nolint:errcheck // read-only

	list, err := pb.NewClusterClient(cl.ActiveConnection()).MemberList(ctx, &pb.MemberListRequest{})
	if err != nil {
		return id
	}
	id.ClusterID = list.GetHeader().GetClusterId()
	id.Incarnation, _ = Incarnation(ctx, cl) // without a quorum, only the cluster IDs are compared
	return id
}

// RequireOneCluster is CheckOneCluster for the endpoints of a command that copies data. It warns about
// those that it could not check.
func (o *Options) RequireOneCluster(ctx context.Context) error {
	unknown, err := o.CheckOneCluster(ctx, o.Endpoints)
	if len(unknown) > 0 {
		o.printf("Warning: could not verify that %s belongs to the same cluster as the other endpoints\n", strings.Join(unknown, ", "))
	}
	return err
}
