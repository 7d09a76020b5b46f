package doctor

import (
	"cmp"
	"context"
	"slices"

	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// checkCondition is a condition and the name of the check that reported it.
type checkCondition struct {
	health.Condition
	check string
}

// Findings runs the checks that need only the members' reports, for an overview.
func Findings(ctx context.Context, reports []Member) (out []*conclavepb.OverviewFinding) {
	for _, r := range Run(ctx, Command, Patient{Members: func(context.Context) []Member { return reports }}) {
		f := &conclavepb.OverviewFinding{Check: r.Check, Group: r.Group, State: r.State, Problems: r.Problems, Note: r.Note}
		for _, c := range r.Conditions {
			f.Conditions = append(f.Conditions, c.Proto())
		}
		out = append(out, f)
	}
	return out
}

// collectConditions records the result and conditions of each member check. It skips the liveness checks,
// which the member table already covers.
func (s *statusBuilder) collectConditions() {
	s.results = map[string]Result{}
	for _, check := range All() {
		if check.Members == nil || check.liveness {
			continue
		}

		r := s.result(check)
		s.results[check.Name] = r
		for _, c := range r.Conditions {
			s.conditions = append(s.conditions, checkCondition{Condition: c, check: check.Name})
		}
	}
}

// finding returns the overview's finding for a check, or nil.
func (s *statusBuilder) finding(check string) *conclavepb.OverviewFinding {
	for _, f := range s.Overview.GetFindings() {
		if f.GetCheck() == check {
			return f
		}
	}
	return nil
}

// result returns the outcome of a check. It uses the server's finding if possible, and otherwise runs the
// check locally, because a starting member sends no findings.
func (s *statusBuilder) result(check Check) (r Result) {
	if f := s.finding(check.Name); f != nil {
		r = Result{State: f.GetState(), Note: f.GetNote()}
		for _, c := range f.GetConditions() {
			r.Conditions = append(r.Conditions, health.FromProto(c))
		}
		return r
	}
	if check.Name == "feature-level" { // cannot run locally: the overview lacks the feature levels
		return r
	}

	var members []Member
	for _, m := range s.Overview.GetMembers() {
		members = append(members, Member{Raft: m.GetRaft(), Figures: m.GetFigures()})
	}
	r.setFinding(check.Members(members))
	return r
}

// conditionsOfKind returns the conditions of one kind.
func (s *statusBuilder) conditionsOfKind(kind health.Kind) (conditions []health.Condition) {
	for _, c := range s.conditions {
		if c.Code == kind.Code {
			conditions = append(conditions, c.Condition)
		}
	}
	return conditions
}

// label returns the condition's label in the details section of conclave status, or "" if it is not shown
// there. Warnings are included so that older clients display them.
func (c checkCondition) label() string {
	switch {
	case c.Severity.LowersHealth(), c.Kind().Label == health.ClientsLabel:
		return ""
	case c.Severity == health.Warning:
		return cmp.Or(c.Kind().Label, "Warning")
	case c.check == "notices":
		return cmp.Or(c.Kind().Label, "Note")
	}
	return c.Kind().Label
}

// labelOrder is the display order of detail lines. Labels that are not listed sort first.
var labelOrder = []string{"Upgrade", "Revocation", "Adoption", "Old clients", "Note", "Warning"}

// addConditionDetails adds a detail line for each condition that has a label.
func (s *statusBuilder) addConditionDetails() {
	sorted := slices.SortedStableFunc(slices.Values(s.conditions), func(a, b checkCondition) int {
		return slices.Index(labelOrder, a.label()) - slices.Index(labelOrder, b.label())
	})
	for _, c := range sorted {
		if c.label() != "" {
			s.addConditionDetail(c.label(), c.Condition)
		}
	}
}

func (s *statusBuilder) addConditionDetail(label string, c health.Condition) {
	s.addDetail(label, Warning, c.Error()).Condition = c.Proto()
}

// addFaults adds a reason for each condition that degrades the cluster's health. Required checks that could not
// run are reported only if there is no other reason, since a known fault is their likely cause.
func (s *statusBuilder) addFaults() {
	for _, c := range s.conditions {
		if c.Severity.LowersHealth() {
			s.status.Reasons = append(s.status.Reasons, c.Reason(c.check))
		}
	}
	if len(s.status.GetReasons()) > 0 {
		return
	}

	for _, check := range All() {
		required := !check.liveness && !check.optional
		if f := s.finding(check.Name); required && f.GetState() == Unknown {
			c := health.CheckUnknown.New(health.Args{"check": check.Name, "reason": f.GetNote()})
			s.status.Reasons = append(s.status.Reasons, c.Reason(check.Name))
		}
	}
}
