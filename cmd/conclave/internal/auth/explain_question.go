package auth

import (
	"errors"
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// An explainFunc explains whether a user with these roles may do something.
type explainFunc func(r userRoles, user string) (text string, allowed bool)

// A question is the parsed command line of auth explain. Only one of its fields is set.
type question struct {
	byRoles explainFunc
	// certificate returns the one that the user would request. The result may depend on the roles of other users.
	certificate func(user string) *conclavepb.IssueRequest
}

var errExplainUsage = errors.New("auth explain command requires a command, such as get KEY [ENDKEY] or member add, " +
	"or one of: audit, backup, operate, renew, issue client NAME, issue server HOST")

// parseQuestion parses the operation to explain.
func parseQuestion(c *cli.Context) (question, error) {
	if request := parseIssueRequest(c); request != nil {
		return question{certificate: func(string) *conclavepb.IssueRequest { return request }}, nil
	}

	a, err := parseAction(c)
	if err != nil {
		return question{}, err
	}
	if a.needs.certificate != nil {
		return question{certificate: a.needs.certificate}, nil
	}
	explain, err := a.explainer()
	return question{byRoles: explain}, err
}

// explainer returns the function that explains an action.
func (a action) explainer() (explainFunc, error) {
	switch {
	case a.onKeys():
		needs, err := a.requiredAccess()
		return func(r userRoles, user string) (string, bool) { return r.explainKeys(user, needs) }, err
	case a.needs.right != "":
		return func(r userRoles, user string) (string, bool) { return r.explainRight(user, a.needs.right) }, nil
	case a.needs.owns != nil && len(a.args) == 1:
		return a.explainGet, nil
	case a.needs.askInstead != "":
		return nil, errors.New(a.needs.askInstead)
	case a.needs.condition != "":
		return nil, fmt.Errorf("the result depends on the request: %s requires %s", a.command, a.needs.condition)
	}
	return a.explainCommand, nil
}

// parseAction finds the command that the arguments of auth explain begin with.
func parseAction(c *cli.Context) (action, error) {
	args := c.Args().Slice()
	if len(args) == 1 && slices.Contains(auth.Rights, args[0]) {
		return action{command: args[0], needs: requirement{right: args[0]}}, nil
	}

	var words []string
	// Descend the command tree to a leaf, and consume one argument at each level.
	for command := (&cli.Command{Subcommands: c.App.Commands}); len(command.Subcommands) > 0; args = args[1:] {
		if len(args) == 0 {
			return action{}, errExplainUsage
		}
		if command = command.Command(args[0]); command == nil {
			return action{}, fmt.Errorf("unknown operation %q: %w", args[0], errExplainUsage)
		}
		words = append(words, command.Name)
	}

	a := newAction(words, args)
	a.flags = slices.DeleteFunc(slices.Clone(actionFlags), func(flag string) bool { return !c.Bool(flag) })
	return a, nil
}

// explainGet is the question about user get NAME or role get NAME.
func (a action) explainGet(r userRoles, user string) (text string, allowed bool) {
	name := a.args[0]
	if _, root := r[auth.Root]; !root && a.needs.owns(r, user, name) {
		return term.Escapef("allowed: user %s may run %s %s, which shows its own access\n", user, a.command, name), true
	}
	return a.explainAdministrative(r, user, a.command+" "+name)
}

// explainCommand is the question about a command whose arguments do not matter.
func (a action) explainCommand(r userRoles, user string) (text string, allowed bool) {
	if a.needs.anyone {
		return term.Escapef("allowed: user %s may run %s, as may any user\n", user, a.command), true
	}
	return a.explainAdministrative(r, user, a.command)
}

// explainAdministrative is the question about a command line that requires the role root, or a right in its place.
func (a action) explainAdministrative(r userRoles, user, line string) (text string, allowed bool) {
	if _, root := r[auth.Root]; root {
		return term.Escapef("allowed: user %s may run %s\n\tby role root\n", user, line), true
	}

	for _, role := range r.names() {
		for _, right := range rightsOf(r[role]) {
			if slices.Contains(a.needs.delegated, right) {
				return term.Escapef("allowed: user %s may run %s\n\tby role %s: right %s%s\n", user, line, role, right, a.needs.caveat), true
			}
		}
	}
	return term.Escapef("denied: user %s may not run %s, which requires %s\n", user, line, a.needs.rootOrRight()), false
}
