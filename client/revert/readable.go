package revert

import (
	"context"
	"slices"

	"github.com/conclave-kv/conclave/internal/kubernetes"
)

// The rules in this file keep a revert from writing what the API server cannot read. One such object makes every list
// of its kind fail, in all namespaces, and cannot be deleted with kubectl.

// checkVersion skips a custom resource whose version its definition lacks.
func (p *Plan) checkVersion(ctx context.Context, c *objectChange) (Reason, error) {
	if c.name.Definition() == "" {
		return "", nil
	}

	definition, err := p.keyspaces.get(ctx, c.prefix, kubernetes.Key{Resource: kubernetes.Definitions, Name: c.name.Definition()})
	switch {
	case err != nil:
		return "", err
	case !exists(definition): // so the API server does not read the object
		if p.opts.Namespace != "" { // any other plan may create it
			c.warn(DefinitionMissing)
		}
		return "", nil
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

// checkEncryption skips a value whose encryption key may have been removed from the API server, because no object of
// that resource uses it. Plaintext counts as a key, because its provider can be removed too.
func (p *Plan) checkEncryption(ctx context.Context, c *objectChange) (Reason, error) {
	key := kubernetes.EncryptionKey(c.After.Value)
	inUse := c.Before != nil && kubernetes.EncryptionKey(c.Before.Value) == key
	if inUse || slices.Contains(p.opts.EncryptionKeys, key) {
		return "", nil
	}

	readable, err := p.keyspaces.hasKey(ctx, c.prefix, c.name.Resource, key)
	if isForbidden(err) {
		readable = key == kubernetes.Unencrypted // nothing suggests that this cluster encrypts
	} else if err != nil {
		return "", err
	}
	if readable {
		return "", nil
	}

	p.UnusedKeys[key] = true
	return UnknownKey, nil
}

// hasKey reports whether the API server seems to have an encryption key for a resource. If that has no objects, the
// objects of any other resource count.
func (s *keyspaces) hasKey(ctx context.Context, prefix, resource, key string) (bool, error) {
	use, err := s.useOfKey(ctx, prefix+resource+"/", key)
	switch {
	case err != nil, use != noObjects:
		return use == keyUsed, err
	case key == kubernetes.Unencrypted:
		return true, nil
	}

	use, err = s.useOfKey(ctx, prefix, key)
	return use == keyUsed, err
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
	err := s.each(ctx, directory, func(_ string, value []byte) bool {
		use = keyUnused
		if kubernetes.EncryptionKey(value) == encryptionKey {
			use = keyUsed
		}
		return use != keyUsed
	})
	if err == nil {
		s.keyUses[[2]string{directory, encryptionKey}] = use
	}
	return use, err
}
