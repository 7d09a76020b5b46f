package kubernetes

import (
	"bytes"
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	etcdkube "go.etcd.io/etcd/client/v3/kubernetes"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/apiserver/pkg/apis/example"
	examplev1 "k8s.io/apiserver/pkg/apis/example/v1"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/etcd3"
	"k8s.io/apiserver/pkg/storage/feature"
	suite "k8s.io/apiserver/pkg/storage/testing"
	"k8s.io/apiserver/pkg/storage/value"
	"k8s.io/utils/clock"
)

// The suite stores pods under keyPrefix. The transformer prepends valuePrefix to each value.
const (
	keyPrefix   = "/pods/"
	valuePrefix = "test!"
)

var pods = schema.GroupResource{Resource: "pods"}

// store is the API server's etcd3 store, with the hooks that the suite needs.
type store struct {
	storage.Interface
	admin       *clientv3.Client
	codec       *breakableCodec
	prefixer    *suite.PrefixTransformer
	transformer *replaceableTransformer
	reads       *suite.KVRecorder
	lists       *suite.KubernetesRecorder
	compactions int64
}

// newStore deletes all keys of the member, and connects a store to it.
func newStore(t *testing.T, m *member) *store {
	t.Helper()
	if _, err := m.admin.Delete(t.Context(), "", clientv3.WithPrefix()); err != nil {
		t.Fatal(err)
	}
	client, err := etcdkube.New(m.config())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })

	s := &store{
		admin:       m.admin,
		codec:       &breakableCodec{Codec: podCodec(t)},
		prefixer:    suite.NewPrefixTransformer([]byte(valuePrefix), false),
		transformer: &replaceableTransformer{},
		lists:       suite.NewKubernetesRecorder(client.Kubernetes),
	}
	s.transformer.set(s.prefixer)
	s.reads = suite.NewKVRecorder(client.KV, s.lists)
	client.KV = s.reads
	client.Kubernetes = s.lists

	// Without an interval, the compactor only observes the compactions of store.compact.
	compactor := etcd3.NewCompactor(m.admin, 0, clock.RealClock{}, nil)
	t.Cleanup(compactor.Stop)
	versioner := storage.APIObjectVersioner{}
	inner, err := etcd3.New(client, compactor, s.codec,
		func() runtime.Object { return &example.Pod{} }, func() runtime.Object { return &example.PodList{} },
		"", keyPrefix, pods, s.transformer, etcd3.NewDefaultLeaseManagerConfig(),
		etcd3.NewDefaultDecoder(s.codec, versioner), versioner)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(inner.Close)
	t.Cleanup(func() {
		// The store hides a missing RangeStream: it falls back to Range, and the tests still pass.
		if !feature.DefaultFeatureSupportChecker.Supports(storage.RangeStream) {
			t.Error("the store found that the server does not support RangeStream")
		}
	})
	s.Interface = inner
	return s
}

func podCodec(t *testing.T) runtime.Codec {
	t.Helper()
	scheme := runtime.NewScheme()
	metav1.AddToGroupVersion(scheme, metav1.SchemeGroupVersion)
	if err := errors.Join(example.AddToScheme(scheme), examplev1.AddToScheme(scheme)); err != nil {
		t.Fatal(err)
	}
	return serializer.NewCodecFactory(scheme).LegacyCodec(examplev1.SchemeGroupVersion)
}

// UpdateTransformer implements suite.InterfaceWithTransformerOverride.
func (s *store) UpdateTransformer(modify suite.TransformerModifier) (undo func()) {
	previous := s.transformer.get()
	s.transformer.set(modify(previous))
	return func() { s.transformer.set(previous) }
}

// UpdatePrefixTransformer implements suite.InterfaceWithPrefixTransformer. The suite may change the
// transformer that it receives, so it receives a new one.
func (s *store) UpdatePrefixTransformer(modify suite.PrefixTransformerModifier) (undo func()) {
	return s.UpdateTransformer(func(value.Transformer) value.Transformer {
		return modify(suite.NewPrefixTransformer([]byte(valuePrefix), false))
	})
}

// breakTransformer makes stored values unreadable, or readable again.
func (s *store) breakTransformer(broken bool) {
	if broken {
		s.transformer.set(unreadable{s.prefixer})
	} else {
		s.transformer.set(s.prefixer)
	}
}

// checkStored is a suite.KeyValidation: the server holds a pod without the fields that are set on reads.
func (s *store) checkStored(ctx context.Context, t *testing.T, key string) {
	t.Helper()
	resp, err := s.admin.Get(ctx, key)
	if err != nil || len(resp.Kvs) != 1 {
		t.Fatalf("get %s: %v, %v", key, resp, err)
	}

	encoded, ok := bytes.CutPrefix(resp.Kvs[0].Value, []byte(valuePrefix))
	if !ok {
		t.Fatalf("the value of %s does not begin with %q: %q", key, valuePrefix, encoded)
	}
	var pod example.Pod
	if err := runtime.DecodeInto(s.codec, encoded, &pod); err != nil {
		t.Fatalf("decode %s: %v", key, err)
	}
	if pod.ResourceVersion != "" || pod.SelfLink != "" { //nolint:staticcheck // the suite of the API server sets the deprecated field
		t.Errorf("%s was stored with a resource version or a self link: %s", key, encoded)
	}
}

// checkRequests is a suite.CallsValidation: a list read each object once, in as few requests as
// possible. The store doubles the page size with each request; 0 means no limit.
func (s *store) checkRequests(t *testing.T, pageSize, objects uint64) {
	t.Helper()
	if got := s.prefixer.GetReadsAndReset(); got != objects {
		t.Errorf("the list read %d objects, want %d", got, objects)
	}

	// With doubling page sizes, n requests return up to pageSize * (2^n - 1) objects.
	want := uint64(1)
	for pageSize > 0 && pageSize*(1<<want-1) < objects {
		want++
	}
	if got := s.reads.GetReadsAndReset() + s.reads.GetStreamReadsAndReset(); got != want {
		t.Errorf("the list took %d requests, want %d", got, want)
	}
}

// advance is a suite.IncreaseRVFunc: it writes a key that is not a pod.
func (s *store) advance(ctx context.Context, t *testing.T) int64 {
	t.Helper()
	resp, err := s.admin.Put(ctx, "unrelated", "")
	if err != nil {
		t.Fatal(err)
	}
	return resp.Header.Revision
}

// compact is a suite.Compaction: it compacts like an API server, and waits until the store has noticed.
func (s *store) compact(ctx context.Context, t *testing.T, resourceVersion string) {
	t.Helper()
	revision, err := strconv.ParseInt(resourceVersion, 10, 64)
	if err != nil {
		t.Fatal(err)
	}

	var compacted int64
	s.compactions, _, compacted, err = etcd3.Compact(ctx, s.admin, s.compactions, revision)
	if err != nil || compacted != revision {
		t.Fatalf("compact at revision %d: got %d, %v", revision, compacted, err)
	}

	err = wait.PollUntilContextCancel(ctx, 10*time.Millisecond, true, func(context.Context) (bool, error) {
		return s.CompactRevision() == revision, nil
	})
	if err != nil {
		t.Fatalf("the store did not notice the compaction at revision %d: %v", revision, err)
	}
}

// keys is a storage.KeysFunc: it lists the keys of all pods.
func (s *store) keys(ctx context.Context) ([]string, error) {
	resp, err := s.admin.Get(ctx, keyPrefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return nil, err
	}
	var keys []string
	for _, kv := range resp.Kvs {
		keys = append(keys, string(kv.Key))
	}
	return keys, nil
}

// errInjected is the cause of every injected failure.
var errInjected = errors.New("injected failure")

// corruptObjectError returns the error by which the store recognizes a corrupt object. Its type is
// not exported.
func corruptObjectError(ctx context.Context) error {
	_, _, err := etcd3.WithCorruptObjErrorHandlingTransformer(unreadable{}).TransformFromStorage(ctx, nil, nil)
	return err
}

// unreadable is a transformer that fails to read any value.
type unreadable struct{ value.Transformer }

func (unreadable) TransformFromStorage(context.Context, []byte, value.Context) ([]byte, bool, error) {
	return nil, false, errInjected
}

// replaceableTransformer delegates to a transformer that can be replaced while the store uses it.
type replaceableTransformer struct {
	current atomic.Pointer[value.Transformer]
}

func (r *replaceableTransformer) get() value.Transformer     { return *r.current.Load() }
func (r *replaceableTransformer) set(next value.Transformer) { r.current.Store(&next) }

func (r *replaceableTransformer) TransformFromStorage(ctx context.Context, data []byte, key value.Context) ([]byte, bool, error) {
	return r.get().TransformFromStorage(ctx, data, key)
}

func (r *replaceableTransformer) TransformToStorage(ctx context.Context, data []byte, key value.Context) ([]byte, error) {
	return r.get().TransformToStorage(ctx, data, key)
}

// breakableCodec fails to decode while broken is set.
type breakableCodec struct {
	runtime.Codec
	broken atomic.Bool
}

func (c *breakableCodec) Decode(data []byte, kind *schema.GroupVersionKind, into runtime.Object) (runtime.Object, *schema.GroupVersionKind, error) {
	if c.broken.Load() {
		return nil, nil, errInjected
	}
	return c.Codec.Decode(data, kind, into)
}
