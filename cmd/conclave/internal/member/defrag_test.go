package member

import (
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/conclave-kv/conclave/internal/base/problem"
)

// The member has the command's deadline too, and may report the timeout before the command notices it.
func TestExplainDefrag_timeoutOfTheMember(t *testing.T) {
	if err := explainDefrag(rpctypes.ErrTimeout); !problem.Is(err, "defrag-continues") {
		t.Errorf("a timeout: %v", err)
	}
	if err := explainDefrag(rpctypes.ErrPermissionDenied); problem.Is(err, "defrag-continues") {
		t.Errorf("a denial: %v", err)
	}
}
