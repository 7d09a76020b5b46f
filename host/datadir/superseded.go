package datadir

import (
	"os"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

// supersededFile is not part of the identity, so that an operator can delete it. Only people read its text.
const supersededFile = "superseded"

// MarkSuperseded records that the member has met a cluster that was recovered from its own.
func (d *Dir) MarkSuperseded(reason string) error {
	return durable.WriteFile(d.memberPath(supersededFile), []byte(reason+"\n"), 0o600)
}

// Superseded returns the path of the file that MarkSuperseded has written, or "" if there is none.
func (d *Dir) Superseded() string {
	if _, err := os.Lstat(d.memberPath(supersededFile)); err != nil {
		return ""
	}
	return d.memberPath(supersededFile)
}
