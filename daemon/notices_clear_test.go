package daemon

import (
	"io/fs"
	"testing"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
)

func TestACMEFiles_noticeClears(t *testing.T) {
	sec := &security{attempt: &attempt{log: zerolog.Nop()}}
	sec.reportACMEFiles(fs.ErrNotExist)
	testhealth.Provoked(t, "acme-file-unusable", testhealth.Of(sec.notices.All()...)...)

	sec.reportACMEFiles(nil)
	if left := sec.notices.All(); len(left) > 0 {
		t.Errorf("notices after the repair: %v", left)
	}
}
