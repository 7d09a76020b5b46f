package revert

import (
	"context"

	"github.com/conclave-kv/conclave/internal/kubernetes"
)

// A binding is a PersistentVolume that needs its claim: without that, Kubernetes deletes or erases it.
type binding struct {
	keyspace *keyspace
	name     string
	volume   kubernetes.Object
}

// heldBy reports whether a claim keeps the volume.
func (b binding) heldBy(claim kubernetes.Object) bool {
	boundElsewhere := claim.Volume != "" && claim.Volume != b.name
	return claim.UID == b.volume.ClaimUID && !claim.Terminating && !boundElsewhere
}

// checkVolume skips a volume that Kubernetes would reclaim, because its claim neither exists nor is written first.
func (p *Plan) checkVolume(ctx context.Context, c *objectChange) (Reason, error) {
	switch {
	case c.name.Resource != kubernetes.Volumes, c.After == nil:
		return "", nil
	case c.after.Unreadable:
		return VolumeWithoutClaim, nil
	case c.after.Retained, c.after.ClaimUID == "":
		return "", nil
	}

	b := binding{keyspace: c.keyspace, name: c.name.Name, volume: c.after}
	claim, planned := p.claims.planned[c.keyspace.prefix+c.after.Claim.Path()]
	if !planned {
		var err error
		claim, err = p.keyspaces.get(ctx, c.keyspace, c.after.Claim)
		if isForbidden(err) {
			return Unchecked, nil
		} else if err != nil {
			return "", err
		}
	}
	mayBeCollected := planned && len(claim.Owners) > 0 // its owners may be gone, or may return too late
	if !b.heldBy(claim) || mayBeCollected {
		return VolumeWithoutClaim, nil
	}

	p.bindings[string(c.Key)] = b
	return "", nil
}

// lostClaim repeats checkVolume just before a write. The claim may have been deleted since the preview, or skipped.
func (p *Plan) lostClaim(ctx context.Context, c Change) (bool, error) {
	b, needsClaim := p.bindings[string(c.Key)]
	if !needsClaim {
		return false, nil
	}

	claim, err := newKeyspaces(p.cluster, 0).get(ctx, b.keyspace, b.volume.Claim)
	return !b.heldBy(claim), err
}

// checkKeptClaim reports a claim that Options.OnlyDeleted keeps although it was created again. Its workload runs on
// another volume than in the target, so the revert has not brought its data back.
func checkKeptClaim(_ context.Context, c *objectChange) (Reason, error) {
	if c.name.Resource != kubernetes.Claims || c.After == nil || c.after.Ephemeral {
		return "", nil
	}
	if c.before.Unreadable || c.after.Unreadable {
		c.warn(UnknownClaim)
	}

	// Both may be unbound, or somebody has bound the new claim to the old volume.
	if areDifferentObjects(c.before, c.after) && c.before.Volume != c.after.Volume {
		return ClaimReplaced, nil
	}
	return "", nil
}
