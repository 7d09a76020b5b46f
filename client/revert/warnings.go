package revert

import (
	"context"

	"github.com/conclave-kv/conclave/internal/kubernetes"
)

// A Concern is a reason to warn of a change without skipping it.
type Concern string

// The concerns. All are about Kubernetes objects.
const (
	UnknownOwners     Concern = "unknown_owners"     // it creates an object that is unreadable
	VolumeGone        Concern = "volume_gone"        // a claim's volume is deleted, or bound to another claim
	DefinitionMissing Concern = "definition_missing" // of a custom resource
	LoadBalancerGone  Concern = "load_balancer_gone" // the one of a Service that was deleted
	OwnerReturns      Concern = "owner_returns"      // the garbage collector may remember that its UID was deleted
	HasOperator       Concern = "has_operator"       // an operator may replace what a custom resource needs before that is back
	MayRepeat         Concern = "may_repeat"         // a CronJob or Job does not remember its later runs
	UnknownVersion    Concern = "unknown_version"    // a custom resource or its definition is unreadable
	UnknownClaim      Concern = "unknown_claim"      // Options.OnlyDeleted keeps a claim that is unreadable
)

func (c *Change) warn(concern Concern) { c.concerns = append(c.concerns, concern) }

// findConcerns is the rule for what the user must do about an object that comes back. It skips nothing.
func (p *Plan) findConcerns(ctx context.Context, c *objectChange) (Reason, error) {
	if c.Before != nil {
		return "", nil
	}

	isJob := c.name.Resource == "cronjobs" || c.name.Resource == "jobs"
	for concern, applies := range map[Concern]bool{
		UnknownOwners:    c.after.Unreadable && p.opts.Namespace != "",
		LoadBalancerGone: c.after.LoadBalancer,
		OwnerReturns:     p.mayOwn(c),
		HasOperator:      c.name.Definition() != "",
		MayRepeat:        c.after.Runs || (c.after.Unreadable && isJob),
	} {
		if applies {
			c.warn(concern)
		}
	}

	if c.after.Volume == "" || p.opts.Namespace == "" { // any other plan may create the volume
		return "", nil
	}
	volume, err := p.keyspaces.get(ctx, c.prefix, kubernetes.Key{Resource: kubernetes.Volumes, Name: c.after.Volume})
	reused := volume.ClaimUID != "" && volume.ClaimUID != c.after.UID
	if !exists(volume) || volume.Terminating || reused {
		c.warn(VolumeGone)
	}
	return "", err
}

// mayOwn reports whether the garbage collector may have seen dependents of an object. For a custom resource, only the
// plan of a namespace can rule that out.
func (p *Plan) mayOwn(c *objectChange) bool {
	switch {
	case c.referenced:
		return true
	case c.name.Definition() != "":
		return p.opts.Namespace == "" || c.after.Unreadable
	case c.name.Resource == kubernetes.Services:
		return selectsPods(c.after)
	}
	return kindOf(c.name).owns
}

// maxWarningKeys is the number of keys that a Warning names.
const maxWarningKeys = 20

// A Warning has the number of keys that share a concern, and the first of them.
type Warning struct {
	Count int64    `json:"count"`
	Keys  [][]byte `json:"keys"`
}

func (p *Plan) addWarnings(c Change) {
	for _, concern := range c.concerns {
		w := p.Warnings[concern]
		w.Count++
		if len(w.Keys) < maxWarningKeys {
			w.Keys = append(w.Keys, c.Key)
		}
		p.Warnings[concern] = w
	}
}
