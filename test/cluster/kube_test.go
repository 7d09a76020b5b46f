package cluster_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.uber.org/zap"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// system is a running cluster of three members, of conclave or of etcd. Both send watches
// a progress notification every kubeProgressInterval.
type system interface {
	// config returns a client configuration for the given members, or for all if none is given.
	config(members ...int) clientv3.Config
	// leader returns the leader's index, or -1 if there is none.
	leader() int
	// stopMember stops a member.
	stopMember(member int)
	// startMember restarts a member without waiting for it.
	startMember(member int)
}

const (
	kubeProgressInterval = 200 * time.Millisecond
	// kubeTimeout bounds each case. Some make hundreds of writes in a row, in parallel with other tests.
	kubeTimeout = 3 * time.Minute
)

// kube is the input of one case of the contract. The keys below prefix belong to the
// case alone, and so does the client, which knows all members.
type kube struct {
	*kubernetes.Client
	t      *testing.T
	ctx    context.Context
	sys    system
	prefix string
}

// kubeContract tests everything that kube-apiserver relies on, case by case. The last
// cases stop members.
func kubeContract(t *testing.T, sys system) {
	for _, c := range []struct {
		name string
		run  func(*kube)
	}{
		{"health", kubeHealth},
		{"get", kubeGet},
		{"listInPages", kubeListInPages},
		{"countAndKeys", kubeCountAndKeys},
		{"createOnce", kubeCreateOnce},
		{"update", kubeUpdate},
		{"delete", kubeDelete},
		{"revisions", kubeRevisions},
		{"future", kubeFuture},
		{"features", kubeFeatures},
		{"watch", kubeWatch},
		{"watchesOfOneStream", kubeWatchesOfOneStream},
		{"progress", kubeRequestProgress},
		{"bookmarks", kubeBookmarks},
		{"slowWatcher", kubeSlowWatcher},
		{"largeObjects", kubeLargeObjects},
		{"lease", kubeLease},
		{"rangeStream", kubeRangeStream},
		{"compaction", kubeCompaction},
		{"rangeStreamCompacted", kubeRangeStreamCompacted},
		{"memory", recipeSTM},
		{"mutex", recipeMutex},
		{"election", recipeElection},
		{"endpoints", recipeEndpoints},
		{"leasing", recipeLeasing},
		{"ordering", recipeOrdering},
		{"namespace", recipeNamespace},
		{"memberDies", kubeMemberDies},
		{"noLeader", kubeNoLeader},
	} {
		t.Run(c.name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), kubeTimeout)
			defer cancel()

			k := &kube{t: t, ctx: ctx, sys: sys, prefix: "/registry/" + c.name + "/"}
			k.Client = k.dial()
			c.run(k)
		})
	}
}

// dial creates a client as kube-apiserver does, of these members or of all.
func (k *kube) dial(members ...int) *kubernetes.Client {
	k.t.Helper()
	return k.dialWith(k.sys.config(members...))
}

func (k *kube) dialWith(cfg clientv3.Config) *kubernetes.Client {
	k.t.Helper()
	cfg.DialTimeout = 20 * time.Second
	cfg.DialKeepAliveTime = 30 * time.Second
	cfg.DialKeepAliveTimeout = 10 * time.Second
	cfg.Logger = zap.NewNop()
	c, err := kubernetes.New(cfg)
	if err != nil {
		k.t.Fatal(err)
	}
	k.t.Cleanup(func() { c.Close() })
	return c
}

// must fails the test immediately if err is not nil.
func (k *kube) must(err error) {
	k.t.Helper()
	if err != nil {
		k.t.Fatal(err)
	}
}

// key returns a key under the test case's prefix.
func (k *kube) key(name any) string { return k.prefix + fmt.Sprint(name) }

// create creates an object and returns its revision.
func (k *kube) create(name any, value string) int64 {
	k.t.Helper()
	return k.put(name, value, 0)
}

// put writes an object that was last changed at a revision, and returns the new
// one.
func (k *kube) put(name any, value string, at int64) int64 {
	k.t.Helper()
	resp, err := k.Kubernetes.OptimisticPut(k.ctx, k.key(name), []byte(value), at, kubernetes.PutOptions{GetOnFailure: true})
	if err != nil || !resp.Succeeded {
		k.t.Fatalf("put %s at %d: %+v, %v", k.key(name), at, resp, err)
	}
	return resp.Revision
}

// remove deletes an object that was last changed at a revision, and returns the
// new one.
func (k *kube) remove(name any, at int64) int64 {
	k.t.Helper()
	resp, err := k.Kubernetes.OptimisticDelete(k.ctx, k.key(name), at, kubernetes.DeleteOptions{GetOnFailure: true})
	if err != nil || !resp.Succeeded {
		k.t.Fatalf("delete %s at %d: %+v, %v", k.key(name), at, resp, err)
	}
	return resp.Revision
}

// currentRevision returns the current revision, as kube-apiserver asks for it.
func (k *kube) currentRevision() int64 {
	k.t.Helper()
	resp, err := k.KV.Get(k.ctx, k.prefix, clientv3.WithPrefix(), clientv3.WithLimit(1))
	k.must(err)
	return resp.Header.Revision
}

// watch follows the case's keys as a watch cache does, after a revision.
func (k *kube) watch(after int64, more ...clientv3.OpOption) clientv3.WatchChan {
	opts := append([]clientv3.OpOption{
		clientv3.WithPrefix(), clientv3.WithRev(after + 1), clientv3.WithPrevKV(), clientv3.WithProgressNotify(),
	}, more...)
	return k.Watch(clientv3.WithRequireLeader(k.ctx), k.prefix, opts...)
}

// events receives n events from a watch.
func (k *kube) events(ch clientv3.WatchChan, n int) (all []*clientv3.Event) {
	k.t.Helper()
	for len(all) < n {
		resp, ok := <-ch
		if !ok || resp.Err() != nil {
			k.t.Fatalf("the watch ended after %d of %d events: %v", len(all), n, resp.Err())
		}
		all = append(all, resp.Events...)
	}
	if len(all) > n {
		k.t.Fatalf("%d events, want %d", len(all), n)
	}
	return all
}

// A secure cluster of three behaves as kube-apiserver expects.
func TestKube_contract(t *testing.T) {
	testcluster.RealTime(t, "covers the API end to end on real sockets")
	testkit.SkipIfShort(t, "makes thousands of writes in a row")
	t.Parallel()
	kubeContract(t, startInProcess(t))
}
