package daemon

import (
	"fmt"

	"github.com/conclave-kv/conclave/internal/base/budget"
)

// checkTestRestoreMemory returns an error if a test restore, which loads a second index of all keys, would exceed the
// memory limit.
func checkTestRestoreMemory(memory *budget.Budget, keys int) error {
	const keyBytes = 150
	usage := memory.Usage()
	free := memory.HeapLimit() - usage.Own
	for _, held := range usage.Held {
		free -= held
	}
	if need := int64(keys) * keyBytes; need > free {
		return fmt.Errorf("restoring %d keys needs about %d MiB of memory, and %d MiB are free; raise the memory limit",
			keys, need>>20, max(free, 0)>>20)
	}
	return nil
}
