package revert

import (
	"context"
	"slices"

	"github.com/conclave-kv/conclave/internal/kubernetes"
)

// The rules in this file keep a revert from writing what the API server cannot read. One such object makes every list
// of its kind fail, in all namespaces, and cannot be deleted with kubectl.

// checkVersion skips a custom resource whose version its definition lacks, and a definition that lacks a stored version.
func (p *Plan) checkVersion(ctx context.Context, c *objectChange) (Reason, error) {
	if c.After == nil || c.keyspace == nil {
		return "", nil
	}
	if c.name.Resource == kubernetes.Definitions && !c.after.Unreadable {
		return requireVersions(c.after, c.before.StoredVersions), nil
	}
	if c.name.Definition() == "" {
		return "", nil
	}

	definition, err := p.keyspaces.get(ctx, c.keyspace, kubernetes.Key{Resource: kubernetes.Definitions, Name: c.name.Definition()})
	switch {
	case isForbidden(err):
		return Unchecked, nil
	case err != nil, !isObject(definition): // without a definition, the API server does not read the object
		return "", err
	case definition.Unreadable, c.after.Unreadable:
		c.warn(UnknownVersion)
		return "", nil
	}

	// The API server lets anybody remove a version that is no longer listed as stored.
	migrated := len(definition.StoredVersions) > 0 && !slices.Contains(definition.StoredVersions, c.after.Version)
	if !migrated && slices.Contains(definition.Versions, c.after.Version) {
		return "", nil
	}
	p.RemovedVersions[c.name.Definition()+"/"+c.after.Version] = true
	return VersionRemoved, nil
}

func requireVersions(definition kubernetes.Object, versions []string) Reason {
	for _, version := range versions {
		if !slices.Contains(definition.Versions, version) {
			return VersionRemoved
		}
	}
	return ""
}

// checkEncryption skips a value whose encryption key may have been removed from the API server, because no object of
// that resource uses it. Plaintext counts as a key, because its provider can be removed too.
func (p *Plan) checkEncryption(ctx context.Context, c *objectChange) (Reason, error) {
	if c.After == nil || c.keyspace == nil {
		return "", nil
	}
	key := kubernetes.EncryptionKey(c.After.Value)
	inUse := c.Before != nil && kubernetes.EncryptionKey(c.Before.Value) == key
	if inUse || slices.Contains(p.opts.EncryptionKeys, key) {
		return "", nil
	}

	readable, err := p.keyspaces.hasKey(ctx, c.keyspace, c.name.Resource, key)
	switch {
	case isForbidden(err) && key == kubernetes.Unencrypted: // nothing suggests that this cluster encrypts
		return "", nil
	case err != nil && !isForbidden(err):
		return "", err
	case err == nil && readable:
		return "", nil
	}

	p.UnusedKeys[key] = true
	return UnknownKey, nil
}

// hasKey reports whether the API server seems to have an encryption key for a resource. If that has no objects, the
// objects of any other resource count.
func (s *keyspaces) hasKey(ctx context.Context, k *keyspace, resource, key string) (bool, error) {
	use, err := s.useOfKey(ctx, k.prefix+resource+"/", key)
	switch {
	case err != nil, use != noObjects:
		return use == keyUsed, err
	case key == kubernetes.Unencrypted:
		return true, nil
	}

	use, err = s.useOfKey(ctx, k.prefix, key)
	return use == keyUsed, err
}
