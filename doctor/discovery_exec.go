package doctor

import (
	"context"
	"errors"
	"strings"

	"github.com/conclave-kv/conclave/internal/health"
)

// commandHost is a Host that can examine --discovery-exec.
type commandHost interface {
	// InheritedVariables names the variables for S3 backups that the command inherits. If there are
	// any, it runs the command, and returns an error unless that lists hosts.
	InheritedVariables(context.Context) ([]string, error)
}

// discoveryCommand finds a cloud CLI that uses the identity or the endpoint of the backups. They may
// be shared on purpose, so a command that works only gets a note.
func discoveryCommand(ctx context.Context, h Host) (f Finding) {
	host, ok := h.(commandHost)
	if !ok {
		return Finding{Skipped: "this host does not report its discovery command"}
	}
	names, err := host.InheritedVariables(ctx)
	args := health.Args{"variables": strings.Join(names, " "), "error": err}
	switch {
	case len(names) == 0:
		f.Note = "no command inherits AWS variables for backups"
	case errors.Is(err, context.DeadlineExceeded):
		f.Add(health.DiscoverySlow.New(args))
	case err != nil:
		f.Add(health.DiscoveryFails.New(args))
	default:
		f.Add(health.DiscoveryInherits.New(args))
	}
	return f
}
