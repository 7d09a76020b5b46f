package revert

import (
	"context"

	"github.com/conclave-kv/conclave/internal/kubernetes"
)

// holds reports whether a claim keeps a PersistentVolume. Otherwise, Kubernetes deletes or erases that.
func holds(claim kubernetes.Object, volume *objectChange) bool {
	boundElsewhere := claim.Volume != "" && claim.Volume != volume.name.Name
	return claim.UID == volume.after.ClaimUID && !claim.Terminating && !boundElsewhere
}

// checkVolume skips a volume that Kubernetes would reclaim, because its claim neither exists nor is written first.
func (p *Plan) checkVolume(ctx context.Context, c *objectChange) (Reason, error) {
	switch {
	case c.name.Resource != kubernetes.Volumes:
		return "", nil
	case c.after.Unreadable:
		return VolumeWithoutClaim, nil
	case c.after.Retained, c.after.ClaimUID == "":
		return "", nil
	}

	claim, planned := p.newClaims[c.prefix+c.after.Claim.Path()]
	if !planned {
		var err error
		if claim, err = p.keyspaces.get(ctx, c.prefix, c.after.Claim); err != nil {
			return "", err
		}
	}
	mayBeCollected := planned && len(claim.Owners) > 0 // its owners may be gone, or may return too late
	if !holds(claim, c) || mayBeCollected {
		return VolumeWithoutClaim, nil
	}

	p.newVolumes[string(c.Key)] = c
	return "", nil
}

// lostClaim repeats checkVolume just before a write. The claim may have been deleted since the preview, or skipped.
func (p *Plan) lostClaim(ctx context.Context, c Change) (bool, error) {
	volume := p.newVolumes[string(c.Key)]
	if volume == nil {
		return false, nil
	}

	claim, err := newKeyspaces(p.cluster, 0).get(ctx, volume.prefix, volume.after.Claim)
	return !holds(claim, volume), err
}

// checkReplicas skips a StatefulSet that may adopt more pods than it has replicas, and would then delete their claims.
func (p *Plan) checkReplicas(ctx context.Context, c *objectChange) (reason Reason, err error) {
	set := c.after.StatefulSet
	if set == nil || !set.DeletesWhenScaled {
		return "", nil
	}

	err = p.keyspaces.each(ctx, c.prefix+kubernetes.Claims+"/"+c.name.Namespace+"/", func(claim string, _ []byte) bool {
		if ordinal, belongs := set.Ordinal(claim); belongs && !set.HasPod(ordinal) {
			reason = ScalesDown
		}
		return reason == ""
	})
	return reason, err
}

// checkKeptClaim reports a claim that Options.OnlyDeleted keeps although it was created again. Its workload runs on
// another volume than in the target, so the revert has not brought its data back.
func checkKeptClaim(c *objectChange) Reason {
	if c.name.Resource != kubernetes.Claims || c.After == nil || c.after.Ephemeral {
		return ""
	}
	if c.before.Unreadable || c.after.Unreadable {
		c.warn(UnknownClaim)
	}

	// Both may be unbound, or somebody has bound the new claim to the old volume.
	if areDifferentObjects(c.before, c.after) && c.before.Volume != c.after.Volume {
		return ClaimReplaced
	}
	return ""
}
