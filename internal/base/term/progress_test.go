package term

import (
	"io"
	"strings"
	"testing"
	"time"
)

func TestProgress_line(t *testing.T) {
	p := NewProgress(io.Discard, "restoring")
	for want, line := range map[string]string{
		"restoring [===============               ]  50% 1.0 MB of 2.0 MB, 500 kB/s": p.line(1e6, 2e6, 2*time.Second),
		"restoring [==============================] 100% 0 B of 0 B, 0 B/s":          p.line(0, 0, 0),
	} {
		if line != want {
			t.Errorf("got  %s\nwant %s", line, want)
		}
	}
}

func TestProgress_silentWithoutATerminal(t *testing.T) {
	var out strings.Builder
	p := NewProgress(&out, "saving")
	p.Update(1, 1)
	p.Done()
	Elapsed(&out, "waiting")()
	if out.Len() > 0 {
		t.Errorf("printed %q", &out)
	}
}
