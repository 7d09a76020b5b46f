package daemon

import (
	"testing"

	"github.com/conclave-kv/conclave/internal/base/budget"
)

func TestCheckTestRestoreMemory_secondIndexMustFit(t *testing.T) {
	for keys, fits := range map[int]bool{0: true, 1_000_000: true, 2_000_000: false} {
		memory := budget.New(512 << 20)
		memory.Measured(int64(keys) * 150)
		if err := checkTestRestoreMemory(memory, keys); (err == nil) != fits {
			t.Errorf("%d keys: %v", keys, err)
		}
	}
}
