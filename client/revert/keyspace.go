package revert

import (
	"context"
	"errors"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/kubernetes"
)

// A claim is a PersistentVolumeClaim that has a volume, or is unreadable.
type claim struct {
	kubernetes.Object
	name kubernetes.Key
}

// A keyspace has the claims of one API server, and what they depend on.
type keyspace struct {
	prefix    string // its --etcd-prefix, with a final slash
	forbidden bool   // the user may not read the claims or the volumes

	claims      []claim
	byNamespace map[string][]claim

	ownersRead bool
	owners     map[string][]string // by UID; nil if the user may not read all objects
	unreadable map[string]bool     // the namespaces with unreadable objects; "" stands for cluster-scoped ones
}

// claimsWithin returns the claims that can depend on an object. An owner is in their namespace, or has none.
func (k *keyspace) claimsWithin(name kubernetes.Key) []claim {
	if name.Namespace == "" {
		return k.claims
	}
	return k.byNamespace[name.Namespace]
}

// hasUnreadable reports whether an unreadable object could be an owner in a namespace.
func (k *keyspace) hasUnreadable(namespace string) bool {
	return k.unreadable[namespace] || k.unreadable[""]
}

// keyspaces reads each keyspace when it is first needed. That includes keys that the revert does not select.
type keyspaces struct {
	cluster  *Cluster
	revision int64
	byPrefix map[string]*keyspace // nil for a prefix that is not an API server's

	objects map[string]kubernetes.Object // the results of get, by key
	keyUses map[[2]string]keyUse         // the results of useOfKey, by directory and encryption key
}

func isForbidden(err error) bool { return errors.Is(err, rpctypes.ErrPermissionDenied) }

func newKeyspaces(cluster *Cluster, revision int64) *keyspaces {
	return &keyspaces{
		cluster: cluster, revision: revision,
		byPrefix: map[string]*keyspace{}, objects: map[string]kubernetes.Object{}, keyUses: map[[2]string]keyUse{},
	}
}

// find returns the keyspace of a key and the name of its object. It returns nil if no API server uses the key.
func (s *keyspaces) find(ctx context.Context, key string) (found *keyspace, name kubernetes.Key, err error) {
	for i := range len(key) {
		if key[i] != '/' {
			continue
		}
		candidate := kubernetes.ParseKey(key[i+1:])
		if candidate == (kubernetes.Key{}) {
			continue
		}

		k, err := s.at(ctx, key[:i+1])
		switch {
		case err != nil:
			return nil, name, err
		case k == nil:
		case !k.forbidden:
			return k, candidate, nil
		case found == nil || candidate.Resource == kubernetes.Claims || candidate.Resource == kubernetes.Volumes:
			found = k // unless a longer prefix is readable
			name = candidate
		}
	}
	return found, name, nil
}

func (s *keyspaces) at(ctx context.Context, prefix string) (*keyspace, error) {
	if k, known := s.byPrefix[prefix]; known {
		return k, nil
	}

	k, err := s.readClaims(ctx, prefix)
	if isForbidden(err) {
		k = &keyspace{prefix: prefix, forbidden: true}
	} else if err != nil {
		return nil, err
	}
	s.byPrefix[prefix] = k
	return k, nil
}

// readClaims returns nil if a prefix has neither claims nor namespaces.
func (s *keyspaces) readClaims(ctx context.Context, prefix string) (*keyspace, error) {
	var all []claim
	err := s.each(ctx, prefix, kubernetes.Claims+"/", func(name kubernetes.Key, kv *mvccpb.KeyValue) {
		all = append(all, claim{Object: objectOf(kv), name: name})
	})
	if err != nil {
		return nil, err
	}

	k := &keyspace{prefix: prefix, byNamespace: map[string][]claim{}}
	if len(all) == 0 {
		if used, err := s.hasKeys(ctx, prefix+"namespaces/"); !used || err != nil {
			return nil, err
		}
		return k, nil
	}

	// A volume names its claim before the claim names the volume.
	volumes := map[string]bool{}
	volumeOf := map[string]string{}
	err = s.each(ctx, prefix, kubernetes.Volumes+"/", func(name kubernetes.Key, kv *mvccpb.KeyValue) {
		volumes[name.Name] = true
		if uid := objectOf(kv).ClaimUID; uid != "" {
			volumeOf[uid] = name.Name
		}
	})
	if err != nil {
		return nil, err
	}

	for _, c := range all {
		if c.Volume == "" {
			c.Volume = volumeOf[c.UID]
		}
		if c.Unreadable || volumes[c.Volume] {
			k.claims = append(k.claims, c)
			k.byNamespace[c.name.Namespace] = append(k.byNamespace[c.name.Namespace], c)
		}
	}
	return k, nil
}

// readOwners reads the owners of all objects that a claim can depend on, once.
func (s *keyspaces) readOwners(ctx context.Context, k *keyspace) error {
	if k.ownersRead {
		return nil
	}
	k.ownersRead = true
	k.owners = map[string][]string{}
	k.unreadable = map[string]bool{}

	err := s.each(ctx, k.prefix, "", func(name kubernetes.Key, kv *mvccpb.KeyValue) {
		if len(k.claimsWithin(name)) == 0 {
			return
		}
		if o := objectOf(kv); o.Unreadable {
			k.unreadable[name.Namespace] = true
		} else if o.UID != "" {
			k.owners[o.UID] = o.Owners
		}
	})
	if isForbidden(err) {
		k.owners = nil
		return nil
	}
	return err
}

// get returns one object, or the zero Object if it does not exist.
func (s *keyspaces) get(ctx context.Context, k *keyspace, name kubernetes.Key) (kubernetes.Object, error) {
	key := k.prefix + name.Path()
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

// keyUse says whether the objects in a directory have an encryption key.
type keyUse int

const (
	noObjects keyUse = iota
	keyUsed
	keyUnused
)

func (s *keyspaces) useOfKey(ctx context.Context, directory, encryptionKey string) (keyUse, error) {
	if use, known := s.keyUses[[2]string{directory, encryptionKey}]; known {
		return use, nil
	}

	use := noObjects
	for next := s.cluster.Pages(ctx, Prefix(directory), s.revision); use != keyUsed; {
		kv, err := next()
		if err != nil {
			return use, err
		}
		if kv == nil {
			break
		}

		use = keyUnused
		if kubernetes.EncryptionKey(kv.Value) == encryptionKey {
			use = keyUsed
		}
	}

	s.keyUses[[2]string{directory, encryptionKey}] = use
	return use, nil
}

// each visits the objects in a directory below an API server's prefix.
func (s *keyspaces) each(ctx context.Context, prefix, directory string, visit func(kubernetes.Key, *mvccpb.KeyValue)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	next := s.cluster.Scan(ctx, Prefix(prefix+directory), s.revision)
	for {
		kv, err := next()
		if kv == nil || err != nil {
			return err
		}
		if name := kubernetes.ParseKey(strings.TrimPrefix(string(kv.Key), prefix)); name != (kubernetes.Key{}) {
			visit(name, kv)
		}
	}
}

func (s *keyspaces) hasKeys(ctx context.Context, prefix string) (found bool, err error) {
	err = s.cluster.retry(ctx, func(ctx context.Context) error {
		resp, err := s.cluster.Client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCountOnly(), clientv3.WithRev(s.revision))
		found = err == nil && resp.Count > 0
		return err
	})
	return found, err
}
