package host

import (
	"slices"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/bootstrap/start"
)

func TestRecentHealings(t *testing.T) {
	now := time.Unix(1e9, 0)
	var record start.Record
	for _, offset := range []time.Duration{-24 * time.Hour, -23 * time.Hour, time.Hour, 1000 * time.Hour} {
		record.Healed = append(record.Healed, now.Add(offset))
	}
	if got, want := recentHealings(record, now), record.Healed[1:3]; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
