package lategc

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

func percent() uint64 {
	sample := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

// startWith puts the collector in the state of a new process with a value of GOGC.
func startWith(t *testing.T, gogc string) {
	End()
	t.Setenv("GOGC", gogc)
	before := debug.SetGCPercent(100)
	t.Cleanup(func() { debug.SetGCPercent(before) })
}

func TestPostpone_endsAtFirstCollection(t *testing.T) {
	startWith(t, "")
	postpone()
	if got := percent(); got != startPercent {
		t.Fatalf("the setting is %d before the first collection", got)
	}
	runtime.GC()
	testkit.Until(t, "Go's usual setting", func() bool { return percent() == 100 })
}

func TestPostpone_keepsLaterSetting(t *testing.T) {
	startWith(t, "")
	undo := postpone()
	undo()
	debug.SetGCPercent(50)
	undo() // as the first collection does
	if got := percent(); got != 50 {
		t.Errorf("the setting is %d, want 50", got)
	}
}

func TestPostpone_respectsGOGC(t *testing.T) {
	startWith(t, "100")
	postpone()
	if got := percent(); got != 100 {
		t.Errorf("the setting is %d, want 100", got)
	}
}
