package revert

// A Concern is a reason to warn of a change without skipping it.
type Concern string

// The concerns. All are about Kubernetes objects.
const (
	OtherUID          Concern = "other_uid"          // it overwrites an object that was created again
	UnknownUID        Concern = "unknown_uid"        // it may do so, but a value is unreadable
	UnknownOwners     Concern = "unknown_owners"     // it creates an object that is unreadable
	VolumeGone        Concern = "volume_gone"        // a claim's volume is deleted, or bound to another claim
	DefinitionMissing Concern = "definition_missing" // of a custom resource
	AddressTaken      Concern = "address_taken"      // another Service has the cluster IP or node port
	LoadBalancerGone  Concern = "load_balancer_gone" // the one of a Service that was deleted
	NamespaceDeleted  Concern = "namespace_deleted"  // the target lacks the namespace
	HasController     Concern = "has_controller"     // without Options.Namespace, it overwrites or deletes a controlled object
	OwnerReturns      Concern = "owner_returns"      // the garbage collector may remember that its UID was deleted
	MayRepeat         Concern = "may_repeat"         // a CronJob or Job does not remember its later runs
	UnknownVersion    Concern = "unknown_version"    // a custom resource or its definition is unreadable
	UnknownClaim      Concern = "unknown_claim"      // Options.OnlyDeleted keeps a claim that is unreadable
)

func (c *Change) warn(concern Concern) { c.concerns = append(c.concerns, concern) }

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
