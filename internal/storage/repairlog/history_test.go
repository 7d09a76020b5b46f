package repairlog

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

func TestHistory_limit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := Options{Path: filepath.Join(t.TempDir(), "repairs.json")}
		h := Open(o)
		for i := range limit {
			if err := h.Allow(); err != nil {
				t.Fatalf("after %d incidents: %v", i, err)
			}
			h.Record(Repair{Kind: Values})
			h.Record(Repair{Kind: Values}) // the same incident
			time.Sleep(time.Hour)
		}

		if err := Open(o).Allow(); !errors.Is(err, errDiskFailing) {
			t.Errorf("after a restart: %v", err)
		}

		time.Sleep(window - limit*time.Hour)
		if err := h.Allow(); err != nil {
			t.Errorf("a day after the first incident: %v", err)
		}
	})
}

func TestHistory_limitWithoutAFile(t *testing.T) {
	var h *History
	for range limit {
		h = Open(Options{Path: filepath.Join(t.TempDir(), "missing", "repairs.json"), Previous: h})
		h.Record(Repair{Kind: State})
	}
	if err := h.Allow(); !errors.Is(err, errDiskFailing) {
		t.Errorf("got %v", err)
	}
}

func TestHistory_auditsOnceAfterRestart(t *testing.T) {
	o := Options{Path: filepath.Join(t.TempDir(), "repairs.json")}
	Open(o).Record(Repair{Kind: State})
	audited := 0
	for range 2 {
		Open(o).AuditTo(func(Repair) { audited++ })
	}
	if audited != 1 {
		t.Errorf("%d audit records", audited)
	}
}

func TestHistory_damagedFile(t *testing.T) {
	o := Options{Path: filepath.Join(t.TempDir(), "repairs.json")}
	Open(o).Scrubbed()
	want := Open(o).Summary().Scrubbed
	raw, err := os.ReadFile(o.Path)
	if err != nil || want.IsZero() {
		t.Fatalf("read %v, scrubbed %v", err, want)
	}

	for i := range raw {
		raw[i] ^= 1
		if err := os.WriteFile(o.Path, raw, 0o600); err != nil {
			t.Fatal(err)
		}
		if c, err := load(o.Path); err == nil && !c.Scrubbed.Equal(want) {
			t.Errorf("a flip in byte %d gives %v", i, c.Scrubbed)
		}
		raw[i] ^= 1
	}

	h := Open(o)
	h.Record(Repair{Kind: File})
	if got := Open(o).Summary(); got.Recent != 1 {
		t.Errorf("after the damage: %+v", got)
	}
}
