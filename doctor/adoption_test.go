package doctor

import (
	"testing"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Each notice of an adoption appears once in doctor and once in the status, which stays healthy.
func TestAdoption_notices(t *testing.T) {
	const line = "m1, m2, m3: text"
	for code, want := range map[string]Result{
		conclavepb.NoticeAdoption:   {Check: "adoption", State: Failed},
		conclavepb.NoticePlaintext:  {Check: "old-clients", State: Failed},
		conclavepb.NoticeAnonymous:  {Check: "old-clients", State: Failed},
		conclavepb.NoticeOldClients: {Check: "old-clients", State: OK},
	} {
		post := func(r *conclavepb.RaftReport) {
			r.Name = "m" + r.MemberId
			r.Notices = []*conclavepb.Notice{noticeOf(code, "text", false)}
		}

		o := newTestCluster()
		o.each(post)
		o.Overview.Findings = Findings(t.Context(), reports(func(all []Member) {
			for _, m := range all {
				post(m.Raft)
			}
		}))

		for _, f := range o.Overview.Findings {
			shows := f.Note == line || len(f.Problems) > 0
			if shows != (f.Check == want.Check) || (shows && f.State != want.State) {
				t.Errorf("%s: %v", code, f)
			}
		}

		status := Summarize(o.Observation)
		details := ""
		for _, d := range status.Details {
			if d.Text == line {
				details += d.Name
			}
		}
		if status.Health != Healthy || details != want.Check {
			t.Errorf("%s: %v", code, status)
		}
	}
}
