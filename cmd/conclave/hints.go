package main

import (
	"errors"
	"slices"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/auth"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/errcode"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

// explain returns what the user reads about the error of a command.
func explain(line cmdline.Line, err error) problem.Problem {
	p := session.Explain(line.App, err)
	if len(p.Remedies) > 0 || len(line.Words) == 0 || line.App.Name != cmdline.Conclave {
		return p
	}

	if u, ok := errors.AsType[*client.UnreachableError](err); ok && u.Disconnected {
		if remedies := connectionRemedies(line, u); len(remedies) > 0 {
			return p.With(remedies...)
		}
		if name := session.Last(line.App).RunningDevContext(); name != "" {
			return problem.New("dev-not-selected", "%s; a development cluster is running, but its context is not selected", u.Failure()).With(
				problem.Do("add --context %s to the command, or select it for all commands", name).RunOnHost("conclave", "context", "use", name))
		}
	}
	return p.With(commandRemedies(line, err)...)
}

// connectionRemedies returns the remedies for a command that could not connect because of how it was configured.
func connectionRemedies(line cmdline.Line, u *client.UnreachableError) []problem.Remedy {
	s := session.Last(line.App)
	switch unused := session.UnusedContext(line.App); {
	case u.MayBeRevoked && contextHidesLocalAccess(s):
		return []problem.Remedy{
			problem.Do("a context takes the place of the administrator's access on a member's host. If its certificate was revoked, remove it").
				RunOnHost("conclave", "context", "remove", s.Settings.Name),
		}
	case unused != "":
		return hint(unused)
	case (u.OtherCA || u.MayBeRevoked) && usesContextCertificate(s):
		return lockoutRemedies(s.Settings)
	case s.LacksLocalCertificate():
		// A saved context would also apply to the commands that need no certificate here, and stop them once it is revoked.
		return []problem.Remedy{
			problem.Do("this command needs a client certificate, even on a member's host. Issue the administrator's, which prints the flags to pass").
				RunOnHost("conclave", "cert", "issue", "root", "--out", "DIR"),
			problem.Do("in a container, use --out - and save the output outside it"),
		}
	}
	return nil
}

// commandRemedies returns the remedies for etcd's errors. They are shown only if the binary runs under the name conclave.
func commandRemedies(line cmdline.Line, err error) []problem.Remedy {
	switch code := errcode.Of(err); {
	case code == errcode.PermissionDenied, deniedSilently(line):
		return auth.DenialRemedies(line)
	case code == errcode.WatchCanceled:
		return hint(canceledHint(line))
	case code == errcode.NoUser && !slices.Contains(line.Rest, ""):
		return anonymousRemedies(session.Last(line.App))
	case code == errcode.NotGranted && len(line.Rest) > 0:
		return []problem.Remedy{
			problem.Do("specify the keys exactly as they were granted, with any --prefix or --from-key; to see them").Run("role", "get", line.Rest[0]),
		}
	case code == errcode.NoSpace:
		return []problem.Remedy{
			problem.Do("to see whether a disk or the quota is full").Run("status"),
			problem.Do("to see what fills the quota").Run("tree", "--sort-by", "size"),
			problem.Do("to free space, see docs/space.md. If authentication is enabled, these require the root role"),
		}
	case code == errcode.ResponseMemory:
		return hint("to get it in one response, give the member more memory: raise its container's limit, and GOMEMLIMIT if set " +
			"(docs/limits.md#memory). If the request was a write, it was applied")
	case code == errcode.Unhealthy:
		return []problem.Remedy{
			problem.Do("the change could cost the quorum, because a voter is down or connected only seconds ago; check before you retry").Run("status"),
		}
	case errcode.UnexplainedTimeout(err) && line.Words[0].Name != "doctor":
		return []problem.Remedy{problem.Do("to find the cause").Run("doctor")}
	}
	return nil
}

// hint returns a text as the only remedy, or none if it is empty.
func hint(text string) []problem.Remedy {
	if text == "" {
		return nil
	}
	return []problem.Remedy{{Text: text}}
}
