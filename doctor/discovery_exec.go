package doctor

import (
	"context"
	"errors"
	"strings"

	"github.com/conclave-kv/conclave/internal/health"
)

// discoveryCommand finds a cloud CLI that uses the identity or the endpoint of the backups. They may
// be shared on purpose, so a command that works only gets a note.
func discoveryCommand(ctx context.Context, h Host) (f Finding) {
	names, err := h.InheritedVariables(ctx)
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
