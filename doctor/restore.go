package doctor

import (
	"slices"

	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/health"
)

// attributeToRestore replaces the remedies for the effects of an incomplete restore, if a check has found one. They
// would blame the network, or say to start members that are running.
func attributeToRestore(results []Result) {
	isCause := func(c health.Condition) bool { return c.Code == health.RestoreIncomplete.Code }
	cause := slices.IndexFunc(results, func(r Result) bool { return slices.ContainsFunc(r.Conditions, isCause) })
	if cause < 0 {
		return
	}

	seeCause := problem.Do("see the check %s first", results[cause].Check)
	for _, r := range results {
		for i, c := range r.Conditions {
			line := slices.Index(r.Problems, c.Error())
			switch c.Code {
			case health.PeerStopped.Code:
				c.Message += "; it may be stopped, or waiting in a restore"
			case health.NoQuorum.Code, health.NoMemberServing.Code:
			default:
				continue
			}

			c.Remedies = []problem.Remedy{seeCause}
			r.Conditions[i] = c
			if line >= 0 {
				r.Problems[line] = c.Error()
			}
		}
	}
}
