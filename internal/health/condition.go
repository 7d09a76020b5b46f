package health

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// A Condition is one occurrence of a Kind. As an error, it wraps a problem.Problem.
type Condition struct {
	Code     problem.Code
	Severity Severity
	Message  string
	Remedies []problem.Remedy
}

// Kind returns the declaration. It is empty for a condition that only a newer member knows.
func (c Condition) Kind() Kind { return kinds[c.Code] }

// problem returns the condition without its severity.
func (c Condition) problem() problem.Problem {
	return problem.Problem{Code: c.Code, Message: c.Message, Remedies: c.Remedies}
}

// Unwrap returns problem.
func (c Condition) Unwrap() error { return c.problem() }

// Error returns Line without connection flags.
func (c Condition) Error() string { return c.Line(nil) }

// Line returns the message and the remedies as one line, for logs, pipes and older commands. connection are the
// flags that select the user's cluster.
func (c Condition) Line(connection []string) string {
	if len(c.Remedies) == 0 {
		return c.Message
	}

	var parts []string
	for _, r := range c.Remedies {
		if len(r.Command) > 0 && !r.OnHost {
			// The connection flags go directly after the program name.
			r.Command = slices.Concat(r.Command[:1], connection, r.Command[1:])
		}
		parts = append(parts, r.String())
	}

	separator := ": "
	if strings.Contains(c.Message+parts[0], separator) { // one colon is enough for a sentence
		separator = "; "
	}
	return c.Message + separator + strings.Join(parts, "; ")
}

// Proto returns the condition for the wire. Protobuf rejects invalid UTF-8, which a file name may contain.
func (c Condition) Proto() *conclavepb.Condition {
	valid := func(text string) string { return strings.ToValidUTF8(text, "\uFFFD") }

	out := &conclavepb.Condition{Code: string(c.Code), Severity: string(c.Severity), Message: valid(c.Message)}
	for _, r := range c.Remedies {
		remedy := &conclavepb.Condition_Remedy{Text: valid(r.Text), OnHost: r.OnHost}
		for _, word := range r.Command {
			remedy.Command = append(remedy.Command, valid(word))
		}
		out.Remedies = append(out.Remedies, remedy)
	}
	return out
}

// FromProto is the reverse of Condition.Proto.
func FromProto(p *conclavepb.Condition) Condition {
	c := Condition{Code: problem.Code(p.GetCode()), Severity: Severity(p.GetSeverity()), Message: p.GetMessage()}
	for _, r := range p.GetRemedies() {
		c.Remedies = append(c.Remedies, problem.Remedy{Text: r.GetText(), Command: slices.Clone(r.GetCommand()), OnHost: r.GetOnHost()})
	}
	return c
}

// MarshalJSON gives doctor the same fields as status.
func (c Condition) MarshalJSON() ([]byte, error) { return json.Marshal(c.Proto()) }

// UnmarshalJSON is the reverse of MarshalJSON.
func (c *Condition) UnmarshalJSON(data []byte) error {
	var p conclavepb.Condition
	err := json.Unmarshal(data, &p)
	*c = FromProto(&p)
	return err
}

// Reason converts the condition to a StatusReason. check is the name of the check that found it, and may be empty.
func (c Condition) Reason(check string) *conclavepb.StatusReason {
	code := cmp.Or(c.Kind().Reason, check, string(c.Code))
	return &conclavepb.StatusReason{Code: code, Health: string(c.Severity), Message: c.Error(), Condition: c.Proto()}
}

// Notice returns the condition for a member's report about itself.
func (c Condition) Notice() *conclavepb.Notice {
	return &conclavepb.Notice{Code: string(c.Code), Message: c.Error(), Fault: c.Severity.LowersHealth(), Condition: c.Proto()}
}

// FromNotice is the reverse of Condition.Notice.
func FromNotice(n *conclavepb.Notice) Condition { return FromProto(n.GetCondition()) }
