package auth

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// checkNewHashes fails if the planned steps would set the empty password. Hashes that stay cost no time.
func (a *applyJob) checkNewHashes(want *wanted.State, planned []string) error {
	changes := map[string]bool{}
	for _, step := range planned {
		changes[userWithNewPassword(step)] = true
	}
	var changed []wanted.User
	for _, u := range want.Users {
		if changes[strconv.Quote(u.Name)] {
			changed = append(changed, u)
		}
	}

	unchecked, err := wanted.CheckHashes(a.s.CLI.Context, changed)
	if err != nil {
		return exit.With(exit.InvalidInput, err)
	}
	if len(unchecked) > 0 {
		session.Warn(a.s.CLI, fmt.Sprintf("did not check %s for an empty password, starting with %q, because that takes too long; "+
			"afterwards, run conclave doctor", printing.Count(len(unchecked), "user"), unchecked[0]))
	}
	return nil
}

// userWithNewPassword returns the quoted name of the user whose password a step may set, or "".
func userWithNewPassword(step string) string {
	for _, prefix := range []string{"add user ", "change the password of user ", "give user "} {
		if rest, ok := strings.CutPrefix(step, prefix); ok {
			name, _ := strconv.QuotedPrefix(rest)
			return name
		}
	}
	return ""
}
