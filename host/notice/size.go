package notice

import (
	"github.com/conclave-kv/conclave/internal/health"
)

// Size has what decides whether --cluster-size has an effect.
type Size struct {
	Flag      int
	Autopilot bool
	// Voters is the current number. Founders is the first, or 0 if this member joined later.
	Voters, Founders int
	// Target, Resized and Known are those of fsm.Members.
	Target         int
	Resized, Known bool
}

// Notices returns a note if the flag has no effect.
func (s Size) Notices() []*Notice {
	args := health.Args{"size": s.Flag, "target": s.Target}
	switch {
	case s.Flag == 0:
	case !s.Autopilot:
		if s.Founders != 0 && s.Flag != s.Founders && s.Flag != s.Voters {
			return []*Notice{health.ClusterSizeFormed.New(args).Notice()}
		}
	case s.Target != 0 && s.Target != s.Flag && s.isFirstTarget():
		return []*Notice{withCode(health.ClusterSizeFormed.Code, health.ClusterSizeTarget.New(args))}
	}
	return nil
}

func (s Size) isFirstTarget() bool {
	if s.Known {
		return !s.Resized
	}
	return s.Target == s.Founders
}
