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

func TestDiscovery_noticeClears(t *testing.T) {
	w := newWatcher(&attempt{log: zerolog.Nop(), ready: make(chan struct{})})
	close(w.ready)
	w.reportLookup(0, nil)
	testhealth.Provoked(t, "discovery-unusable", testhealth.Of(w.notices.All()...)...)

	w.reportLookup(1, nil)
	if left := w.notices.All(); len(left) > 0 {
		t.Errorf("notices after the repair: %v", left)
	}
}

func TestLogOutputs_noticeClears(t *testing.T) {
	failing := []string{"/var/log/conclave.log"}
	a := &attempt{process: &Daemon{}}
	a.process.WatchLogOutputs(func() []string { return failing })
	testhealth.Provoked(t, "log-output-failing", testhealth.Of(a.logOutputNotices()...)...)

	failing = nil
	if left := a.logOutputNotices(); len(left) > 0 {
		t.Errorf("notices after the repair: %v", left)
	}
}
