package revert

import (
	"context"
	"errors"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/kubernetes"
)

// defaultPrefix is the default of the API server's --etcd-prefix. It counts even if all its keys were deleted.
const defaultPrefix = "/registry/"

// keyspaces reads the keys of API servers when they are first needed, including those that the revert does not select.
type keyspaces struct {
	cluster  *Cluster
	revision int64

	prefixes  map[string]prefixUse
	objects   map[string]kubernetes.Object // the results of get, by key
	keyUses   map[[2]string]keyUse         // the results of useOfKey, by directory and encryption key
	addresses map[string]map[string]bool   // those of all Services, by prefix
}

// prefixUse says whether a prefix is an API server's.
type prefixUse int

const (
	otherPrefix prefixUse = iota
	serverPrefix
	forbiddenPrefix // the user may not find out
)

func isForbidden(err error) bool { return errors.Is(err, rpctypes.ErrPermissionDenied) }

func newKeyspaces(cluster *Cluster, revision int64) *keyspaces {
	return &keyspaces{
		cluster: cluster, revision: revision, prefixes: map[string]prefixUse{defaultPrefix: serverPrefix},
		objects: map[string]kubernetes.Object{}, keyUses: map[[2]string]keyUse{}, addresses: map[string]map[string]bool{},
	}
}

// find returns the API server's prefix and the name of the object in a record, or "" if it is not a Kubernetes object.
// The console repeats this rule, and testdata/kubernetes_keys.json tests both.
func (s *keyspaces) find(ctx context.Context, key string, value []byte) (prefix string, name kubernetes.Key, err error) {
	if !kubernetes.IsStored(value) {
		return "", name, nil
	}

	for i := range len(key) {
		if key[i] != '/' {
			continue
		}
		candidate := kubernetes.ParseKey(key[i+1:])
		if candidate == (kubernetes.Key{}) {
			continue
		}

		use, err := s.useOfPrefix(ctx, key[:i+1])
		if err != nil || use == serverPrefix {
			return key[:i+1], candidate, err
		}

		// Without permission, the shortest prefix is the best guess. But no volume may escape its check.
		isBestGuess := prefix == "" || candidate.Resource == kubernetes.Volumes
		if use == forbiddenPrefix && isBestGuess && suggestsServer(key, candidate, value) {
			prefix = key[:i+1]
			name = candidate
		}
	}
	return prefix, name, nil
}

// suggestsServer reports whether a record alone points to an API server. Calico stores its own keys like custom resources.
func suggestsServer(key string, name kubernetes.Key, value []byte) bool {
	hasGroup := strings.Contains(name.Resource, ".")
	return strings.HasPrefix(string(value), "k8s") || (hasGroup && !strings.HasPrefix(key, "/calico/"))
}

func (s *keyspaces) useOfPrefix(ctx context.Context, prefix string) (prefixUse, error) {
	if use, known := s.prefixes[prefix]; known {
		return use, nil
	}

	use := otherPrefix
	err := s.cluster.retry(ctx, func(ctx context.Context) error {
		resp, err := s.cluster.Client.Get(ctx, prefix+"namespaces/", clientv3.WithPrefix(), clientv3.WithCountOnly(), clientv3.WithRev(s.revision))
		if err == nil && resp.Count > 0 {
			use = serverPrefix
		}
		return err
	})
	if isForbidden(err) {
		use = forbiddenPrefix
	} else if err != nil {
		return use, err
	}

	s.prefixes[prefix] = use
	return use, nil
}

// get returns one object, or the zero Object if it does not exist.
func (s *keyspaces) get(ctx context.Context, prefix string, name kubernetes.Key) (kubernetes.Object, error) {
	key := prefix + name.Path()
	if o, known := s.objects[key]; known {
		return o, nil
	}

	kv, err := s.cluster.Pages(ctx, Keys{Key: key}, s.revision)()
	if err != nil {
		return kubernetes.Object{}, err
	}
	s.objects[key] = objectOf(kv)
	return s.objects[key], nil
}

// each visits the keys in a directory, until visit returns false.
func (s *keyspaces) each(ctx context.Context, directory string, visit func(name string, value []byte) bool) error {
	next := s.cluster.Pages(ctx, Prefix(directory), s.revision)
	for {
		kv, err := next()
		if kv == nil || !visit(strings.TrimPrefix(string(kv.Key), directory), kv.Value) {
			return err
		}
	}
}
