package daemon

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/host"
)

// PreviewRestore builds the state of Config.RestoreFrom in a temporary directory, and describes it.
// It contacts no other host, and changes neither the data directory nor the store.
func PreviewRestore(ctx context.Context, cfg Config) (facts, warnings []string, err error) {
	h, err := host.New(cfg, zerolog.Nop())
	if err != nil {
		return nil, nil, err
	}

	dir, err := os.MkdirTemp("", "conclave-restore-")
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	built, err := h.PreviewRestore(ctx, filepath.Join(dir, "db"))
	if built != nil {
		facts, warnings = h.DescribeRestore(*built)
	}
	return facts, warnings, err
}
