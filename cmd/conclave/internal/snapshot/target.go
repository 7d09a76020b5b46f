package snapshot

import (
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/client/revert"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/keys"
	"github.com/conclave-kv/conclave/member/offline"
)

// OpenTarget is the keys.SnapshotOpener. It verifies the entire file first.
func OpenTarget(c *cli.Context, path string, span revert.Keys) (*keys.Snapshot, error) {
	plain, remove, err := snapshotAt(c, path, time.Time{})
	if err != nil {
		return nil, err
	}
	status, err := offline.VerifySnapshot(plain)
	if err != nil {
		remove()
		return nil, err
	}

	file, closeFile, err := openNewest(c, path, plain, remove, true)
	if err != nil {
		return nil, err
	}
	_, _, revision, err := file.Position()
	if err != nil {
		closeFile()
		return nil, err
	}
	scan, err := file.Scan([]byte(span.Key), []byte(span.End))
	if err != nil {
		closeFile()
		return nil, err
	}

	return &keys.Snapshot{Scan: scan.Next, Revision: revision, Incarnation: status.Incarnation, Close: func() {
		scan.Close()
		closeFile()
	}}, nil
}
