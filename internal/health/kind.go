package health

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/lazy"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

// Severity decides what a condition does to the cluster's health and to the exit codes.
type Severity string

// The severities, the mildest first.
const (
	// Note is information. It changes neither the health nor an exit code.
	Note Severity = "note"
	// Warning is shown prominently, but changes neither the health nor an exit code.
	Warning Severity = "warning"
	// Failure fails doctor. The cluster stays healthy, so that a rolling restart can wait for status.
	Failure Severity = "failure"
	// Unknown means that something could not be verified. It fails status too.
	Unknown Severity = "unknown"
	// Degraded means that the cluster serves clients, but needs attention.
	Degraded Severity = "degraded"
	// Unavailable means that writes fail.
	Unavailable Severity = "unavailable"
)

// FailsCheck reports whether a check of doctor gets the state "failed".
func (s Severity) FailsCheck() bool {
	return s == Failure || s == Degraded || s == Unavailable
}

// LowersHealth reports whether the cluster is not healthy. Its health then has the name of the severity.
func (s Severity) LowersHealth() bool {
	return s == Unknown || s == Degraded || s == Unavailable
}

// A Kind is the declaration of a condition. Message and Remedies may contain placeholders, such as {member}.
type Kind struct {
	Code     problem.Code
	Severity Severity
	Message  string
	// Remedies are in order of preference. One is left out if the value of one of its placeholders is empty.
	Remedies []problem.Remedy

	// Label gives a Note or a Failure a line among the details of a status.
	Label string
	// Reason overrides the code among the reasons of a status. The default is the name of the check that found the
	// condition or, without a check, Code.
	Reason string
}

// Shorthands for declarations.
type remedies = []problem.Remedy

func do(text string) problem.Remedy { return problem.Remedy{Text: text} }

var kinds = map[problem.Code]Kind{}

func declare(k Kind) Kind {
	if _, exists := kinds[k.Code]; exists {
		panic("health: " + string(k.Code) + " is declared twice")
	}
	kinds[k.Code] = k
	return k
}

// Kinds returns all declarations, sorted by code.
func Kinds() (all []Kind) {
	for _, code := range slices.Sorted(maps.Keys(kinds)) {
		all = append(all, kinds[code])
	}
	return all
}

// Args are the values of placeholders, by name. They are formatted with %v.
type Args map[string]any

// Placeholder matches a placeholder in a declaration.
var Placeholder = lazy.Regexp(`\{[a-z]+\}`)

// New returns an occurrence of the condition.
func (k Kind) New(args Args) Condition {
	c := Condition{Code: k.Code, Severity: k.Severity, Message: args.expand(k.Message)}
	for _, r := range k.Remedies {
		if args.emptyIn(r.Text) || slices.ContainsFunc(r.Command, args.emptyIn) {
			continue
		}

		r.Text = args.expand(r.Text)
		r.Command = slices.Clone(r.Command)
		for i, word := range r.Command {
			r.Command[i] = args.expand(word)
		}
		c.Remedies = append(c.Remedies, r)
	}
	return c
}

// Text returns an occurrence that another package or member has described, including its remedy. The declared
// message and remedies are then used only in the reference documentation.
func (k Kind) Text(text string) Condition {
	return Condition{Code: k.Code, Severity: k.Severity, Message: text}
}

// From is Text for an error. It keeps the remedies of a problem.Problem, and also the code and severity of a Condition.
func (k Kind) From(err error) Condition {
	c := k.Text(err.Error())
	p, _ := errors.AsType[problem.Problem](err)
	line := p.Error()
	if inner, ok := errors.AsType[Condition](err); ok {
		c.Code = inner.Code
		c.Severity = inner.Severity
		line = inner.Error()
	}

	// Wrappers may have added text. If one has replaced the explanation, the remedies may not apply.
	if before, after, ok := strings.Cut(err.Error(), line); ok {
		c.Message = before + p.Message + after
		c.Remedies = p.Remedies
	}
	return c
}

func (a Args) expand(text string) string {
	return Placeholder().ReplaceAllStringFunc(text, func(placeholder string) string {
		value, ok := a[strings.Trim(placeholder, "{}")]
		if !ok {
			return placeholder // package testhealth reports it
		}
		return fmt.Sprint(value)
	})
}

// emptyIn reports whether text contains a placeholder whose value is empty.
func (a Args) emptyIn(text string) bool {
	return slices.ContainsFunc(Placeholder().FindAllString(text, -1), func(p string) bool { return a.expand(p) == "" })
}
