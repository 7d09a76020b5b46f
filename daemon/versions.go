package daemon

import (
	"errors"
	"fmt"

	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/mesh"
)

// versionProblems lists the members whose version keeps them out of the cluster, or keeps this member from serving.
// Without them, a report would only show that a member is unreachable or starting.
func (a *attempt) versionProblems() (all []start.Problem) {
	for _, p := range a.mesh.Peers() {
		if refused, ok := errors.AsType[*mesh.RefusedError](p.LastError); ok && !connected(p) && errors.Is(refused, mesh.ErrVersion) {
			all = append(all, versionProblem("%s has no connection to %s: %s", a.host.ID.Name, a.memberLabel(p.ID), refused.Text))
		}
	}

	if m := a.running.Load(); m != nil && !m.View().Served() {
		if obstacle := m.RaiseObstacle(); obstacle != "" {
			all = append(all, versionProblem("%s serves no client until the feature level is raised: %s", a.host.ID.Name, obstacle))
		}
	}
	return all
}

func versionProblem(format string, args ...any) start.Problem {
	return start.Problem{Cause: start.OtherVersion, Reason: fmt.Sprintf(format, args...)}
}
