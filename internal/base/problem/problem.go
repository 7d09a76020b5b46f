package problem

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/term"
)

// A Code names a kind of problem, such as "no-quorum". Programs compare it, so it never changes.
type Code string

// A Problem is an error that carries its remedies.
type Problem struct {
	Code Code
	// Message says what has failed, and why. It contains no command.
	Message string
	// Remedies are in order of preference, the safest first.
	Remedies []Remedy
	// Err is the cause, for errors.Is and errors.As. It may be nil, and is not printed.
	Err error
}

// A Remedy is something that the user can do about a Problem.
type Remedy struct {
	// Text says what to do, or what Command is for, as in "if its disk is lost, readmit it".
	Text string
	// Command has the program and its arguments, unquoted. It may be empty.
	Command []string
	// OnHost is set if Command works on a host's own files or settings, and so takes no connection flags.
	OnHost bool
	// Continues is set if this is the next step of the remedy before it, and not an alternative.
	Continues bool
}

// New returns a Problem without remedies.
func New(code Code, format string, args ...any) Problem {
	return Problem{Code: code, Message: fmt.Sprintf(format, args...)}
}

// With returns the problem with further remedies.
func (p Problem) With(remedies ...Remedy) Problem {
	p.Remedies = slices.Concat(p.Remedies, remedies)
	return p
}

// Error returns the message and the remedies as one line, for logs and JSON.
func (p Problem) Error() string {
	parts := []string{p.Message}
	for _, r := range p.Remedies {
		parts = append(parts, r.String())
	}
	return strings.Join(parts, "; ")
}

// Wrap returns the problem with a cause.
func (p Problem) Wrap(err error) Problem {
	p.Err = err
	return p
}

// Unwrap returns the cause.
func (p Problem) Unwrap() error { return p.Err }

// From returns the Problem that err wraps. Its message includes the text that the wrappers have added.
func From(err error) (Problem, bool) {
	p, ok := errors.AsType[Problem](err)
	if !ok {
		return Problem{}, false
	}

	before, after, quoted := strings.Cut(err.Error(), p.Error())
	if !quoted { // a wrapper has replaced the explanation, so the remedies may not apply
		return Problem{}, false
	}
	p.Message = before + p.Message + after
	return p, true
}

// WithRemedies returns err as a Problem with the same message.
func WithRemedies(code Code, err error, remedies ...Remedy) Problem {
	return Problem{Code: code, Message: err.Error(), Remedies: remedies, Err: err}
}

// Is reports whether err wraps a Problem with a code.
func Is(err error, code Code) bool {
	p, ok := errors.AsType[Problem](err)
	return ok && p.Code == code
}

// Do returns a remedy without a command.
func Do(format string, args ...any) Remedy {
	return Remedy{Text: fmt.Sprintf(format, args...)}
}

// Then returns the next step of the remedy before it.
func Then(format string, args ...any) Remedy {
	return Remedy{Text: "then " + fmt.Sprintf(format, args...), Continues: true}
}

// Run returns the remedy with a conclave command that connects to the cluster.
func (r Remedy) Run(args ...string) Remedy {
	r.Command = append([]string{"conclave"}, args...)
	return r
}

// RunOnHost returns the remedy with a command of any program that takes no connection flags.
func (r Remedy) RunOnHost(command ...string) Remedy {
	r.Command = command
	r.OnHost = true
	return r
}

// CommandLine returns the command for a shell, or "". connection are the flags that select the user's cluster.
func (r Remedy) CommandLine(connection []string) string {
	if len(r.Command) == 0 || r.OnHost {
		return term.ShellJoin(r.Command)
	}
	return term.ShellJoin(slices.Concat(r.Command[:1], connection, r.Command[1:]))
}

// String returns the remedy as part of a line.
func (r Remedy) String() string {
	if len(r.Command) == 0 {
		return r.Text
	}
	if r.Text == "" {
		return `run "` + r.CommandLine(nil) + `"`
	}
	return r.Text + `: run "` + r.CommandLine(nil) + `"`
}
