package diagnosis

import (
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// A limit reports the gaps among its matches, although only the last page has them, and no older ones.
func TestAuditSearch_limitAndGaps(t *testing.T) {
	const gapAt = 35
	seconds := []int64{50, 40, 30, 30, 10}
	search := auditSearch(func(r *conclavepb.AuditSearchRequest) (*conclavepb.AuditSearchResponse, error) {
		page := &conclavepb.AuditSearchResponse{}
		if i := len(r.GetCursor()); i < len(seconds) && seconds[i] >= r.GetSince() {
			page.Matches = []*conclavepb.AuditMatch{{Time: time.Unix(seconds[i], 0).Format(time.RFC3339)}}
			page.Next = make([]byte, i+1)
		} else if r.GetSince() <= gapAt {
			page.Gaps = []*conclavepb.AuditGap{{}}
		}
		return page, nil
	})

	for _, c := range []struct{ limit, matches, gaps int }{{0, 5, 1}, {2, 2, 0}, {3, 3, 1}, {9, 5, 1}} {
		matches := 0
		last, err := search.run(&conclavepb.AuditSearchRequest{}, c.limit, func(*conclavepb.AuditMatch) error {
			matches++
			return nil
		})
		if err != nil || matches != c.matches || len(last.GetGaps()) != c.gaps {
			t.Errorf("%+v: %d matches, %d gaps, error %v", c, matches, len(last.GetGaps()), err)
		}
	}
}

// Anybody can choose the path of a denied HTTP request.
func TestAuditMethod_httpPath(t *testing.T) {
	if got := auditMethod("GET /\n.KV/Put"); got != `"GET /\n.KV/Put"` {
		t.Errorf("got %s", got)
	}
}
