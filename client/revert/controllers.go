package revert

import (
	"context"

	"github.com/conclave-kv/conclave/internal/kubernetes"
)

// leaseResource has the objects with which Kubernetes' clients elect their leaders. An old one names an old leader.
const leaseResource = "leases"

// showsController reports whether an existing object counts as controlled without a look at any other.
func showsController(name kubernetes.Key, o kubernetes.Object) bool {
	return o.Controlled || (o.Unreadable && kindOf(name).alwaysControlled)
}

func serviceOf(endpoints kubernetes.Key) kubernetes.Key {
	return kubernetes.Key{Resource: kubernetes.Services, Namespace: endpoints.Namespace, Name: endpoints.Name}
}

// selectsPods reports whether a controller may maintain the Endpoints of a Service.
func selectsPods(service kubernetes.Object) bool { return service.HasSelector || service.Unreadable }

// warnOfControllers is the rule for what controllers do after a change. It skips nothing.
func (p *Plan) warnOfControllers(ctx context.Context, c *objectChange) (Reason, error) {
	if c.returns() && p.mayOwn(c) {
		c.warn(OwnerReturns)
	}
	if c.after.Runs || (c.after.Unreadable && (c.name.Resource == "cronjobs" || c.name.Resource == "jobs")) {
		c.warn(MayRepeat)
	}
	if p.opts.Namespace != "" { // which leaves controlled objects alone
		return "", nil
	}

	controlled, err := p.overwritesControlled(ctx, c)
	if controlled {
		c.warn(HasController)
	}
	return "", err
}

// mayOwn reports whether the garbage collector may have seen dependents of an object. For a custom resource, only the
// plan of a namespace can rule that out.
func (p *Plan) mayOwn(c *objectChange) bool {
	switch {
	case c.referenced:
		return true
	case c.after.Custom:
		return p.opts.Namespace == ""
	case c.name.Resource == kubernetes.Services:
		return selectsPods(c.after)
	}
	return c.after.MayOwnPods() || (c.after.Unreadable && kindOf(c.name).owns)
}

func (p *Plan) overwritesControlled(ctx context.Context, c *objectChange) (bool, error) {
	switch {
	case c.Before == nil:
		return false, nil
	case c.name.Resource == leaseResource:
		return true, nil
	case c.name.Resource != kubernetes.Endpoints:
		return showsController(c.name, c.before), nil
	}

	service, err := p.keyspaces.get(ctx, c.keyspace, serviceOf(c.name))
	if isForbidden(err) {
		return true, nil
	}
	return selectsPods(service), err
}
