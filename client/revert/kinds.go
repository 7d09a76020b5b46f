package revert

import (
	"strings"

	"github.com/conclave-kv/conclave/internal/base/lazy"
	"github.com/conclave-kv/conclave/internal/kubernetes"
)

// A rank orders the objects that have the same owner, or none. Each rank has what the later ones expect to find.
type rank int

const (
	rankNamespace rank = iota
	rankAccount        // Kubernetes deletes a token whose ServiceAccount is missing
	rankClaim          // a StatefulSet creates an empty claim if its own is missing
	rankConfiguration
	rankCustom
	rankAfterCustom // a custom resource may own the object, and a workload needs it
	rankWorkload
	rankLast // anything may own the object
)

// A kind has the facts about one resource of Kubernetes.
type kind struct {
	rank       rank
	hiddenRank rank // replaces rank if the object's owners are unknown

	// derived means that the controller of such an object can recompute all of it.
	derived bool
	// alwaysControlled means that people rarely create such an object, so an unreadable one counts as controlled.
	alwaysControlled bool
	// owns means that such an object is a workload, for which a controller creates dependents.
	owns bool
	// namedAfter says how controllers name such an object. It replaces the references that encryption hides.
	namedAfter []naming
}

// kinds has a row for each built-in resource that is more than configuration.
var kinds = map[string]kind{
	"namespaces":      {rank: rankNamespace, hiddenRank: rankNamespace},
	"serviceaccounts": {rank: rankAccount, hiddenRank: rankAfterCustom},
	kubernetes.Claims: {rank: rankClaim, hiddenRank: rankAfterCustom, namedAfter: []naming{{"statefulsets", claimOwners}}},

	kubernetes.Services: {rank: rankConfiguration, hiddenRank: rankLast},
	kubernetes.Endpoints: {
		rank: rankConfiguration, hiddenRank: rankLast, derived: true,
		namedAfter: []naming{{kubernetes.Services, sameName}},
	},
	"endpointslices": {
		rank: rankConfiguration, hiddenRank: rankLast, derived: true, alwaysControlled: true,
		namedAfter: []naming{{kubernetes.Services, withoutRandom}},
	},

	"controllers":  workload,
	"cronjobs":     workload,
	"daemonsets":   workload,
	"deployments":  workload,
	"statefulsets": workload,
	"replicasets": {
		rank: rankWorkload, hiddenRank: rankWorkload, derived: true, alwaysControlled: true, owns: true,
		namedAfter: []naming{{"deployments", withoutHash}},
	},
	"jobs": {
		rank: rankWorkload, hiddenRank: rankWorkload, derived: true, owns: true,
		namedAfter: []naming{{"cronjobs", withoutNumber}},
	},
	"controllerrevisions": {
		rank: rankWorkload, hiddenRank: rankLast, derived: true, alwaysControlled: true,
		namedAfter: []naming{{"statefulsets", withoutHash}, {"daemonsets", withoutHash}},
	},
	"pods": {
		rank: rankWorkload, hiddenRank: rankLast, derived: true,
		namedAfter: []naming{
			{"replicasets", withoutRandom}, {"daemonsets", withoutRandom}, {"jobs", withoutRandom}, {"controllers", withoutRandom},
			{"statefulsets", withoutNumber},
		},
	},
}

var (
	workload      = kind{rank: rankWorkload, hiddenRank: rankWorkload, owns: true}
	custom        = kind{rank: rankCustom, hiddenRank: rankCustom}
	configuration = kind{rank: rankConfiguration, hiddenRank: rankLast}
)

func kindOf(name kubernetes.Key) kind {
	if k, listed := kinds[name.Resource]; listed {
		return k
	}
	if name.Definition() != "" {
		return custom
	}
	return configuration
}

// A naming finds the possible owners of one resource by the name of their dependent.
type naming struct {
	resource   string
	ownerNames func(dependent string) []string
}

// namesakes returns the objects after which a controller may have named an object.
func namesakes(name kubernetes.Key) (owners []kubernetes.Key) {
	for _, n := range kindOf(name).namedAfter {
		for _, owner := range n.ownerNames(name.Name) {
			owners = append(owners, kubernetes.Key{Resource: n.resource, Namespace: name.Namespace, Name: owner})
		}
	}
	return owners
}

var (
	withoutRandom = withoutSuffix(`-[bcdfghjklmnpqrstvwxz2456789]{5}$`) // which the API server appends to a generateName
	withoutHash   = withoutSuffix(`-[a-z0-9]+$`)
	withoutNumber = withoutSuffix(`-[0-9]+$`)
)

func withoutSuffix(pattern string) func(string) []string {
	suffix := lazy.Regexp(pattern)
	return func(name string) []string {
		if match := suffix().FindStringIndex(name); match != nil {
			return []string{name[:match[0]]}
		}
		return nil
	}
}

func sameName(name string) []string { return []string{name} }

// claimOwners takes TEMPLATE-STATEFULSET-ORDINAL apart. Both names may contain hyphens.
func claimOwners(claim string) (names []string) {
	for _, rest := range withoutNumber(claim) {
		for strings.Contains(rest, "-") {
			_, rest, _ = strings.Cut(rest, "-")
			names = append(names, rest)
		}
	}
	return names
}
