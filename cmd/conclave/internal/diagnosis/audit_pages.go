package diagnosis

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// auditSearch requests one page of a search.
type auditSearch func(*conclavepb.AuditSearchRequest) (*conclavepb.AuditSearchResponse, error)

// run passes the newest matches to add, or all if limit is 0. It returns the last page, which has all gaps.
//
// Stopping at the limit would miss gaps among those matches, because a member may learn of a gap from an older
// record. So a limit only shortens the period, which is then searched completely.
func (search auditSearch) run(
	r *conclavepb.AuditSearchRequest, limit int, add func(*conclavepb.AuditMatch) error,
) (page *conclavepb.AuditSearchResponse, err error) {
	if limit > 0 {
		if r.Since, err = search.startOfNewest(proto.CloneOf(r), limit); err != nil {
			return nil, err
		}
	}

	for added := 0; ; r.Cursor = page.GetNext() {
		if page, err = search(r); err != nil {
			return nil, err
		}
		for _, match := range page.GetMatches() {
			if limit > 0 && added == limit {
				break
			}
			if err := add(match); err != nil {
				return nil, err
			}
			added++
		}
		if len(page.GetNext()) == 0 {
			return page, nil
		}
	}
}

// startOfNewest returns the second in which the newest n matches begin, or the start of the request if it has fewer.
func (search auditSearch) startOfNewest(r *conclavepb.AuditSearchRequest, n int) (int64, error) {
	for {
		r.Limit = uint32(min(n, int(r.GetLimit())))
		page, err := search(r)
		if err != nil {
			return 0, err
		}

		matches := page.GetMatches()
		if len(matches) >= n {
			oldest, err := time.Parse(time.RFC3339, matches[n-1].GetTime())
			if err != nil {
				return 0, fmt.Errorf("invalid audit record from member %s: %w", matches[n-1].GetMember(), err)
			}
			return oldest.Unix(), nil
		}
		n -= len(matches)

		r.Cursor = page.GetNext()
		if len(r.GetCursor()) == 0 {
			return r.GetSince(), nil
		}
	}
}
