package hosts

import (
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// Commands returns the one fenced block of a page that contains text. The page's path starts at the repository.
func Commands(t testing.TB, page, text string) string {
	t.Helper()
	return testkit.ReadPage(t, Repository(), page).BlockWith(text)
}
