package printing

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// List returns a Report.Screen that prints a table, or the sentence empty if it has no rows.
func List(t *term.Table, empty string) func(io.Writer) error {
	return func(w io.Writer) error {
		if t.Len() == 0 {
			return term.Paragraph(w, term.Text{}, term.Plain.Text(empty))
		}
		t.More = "use -w table or -w json"
		return t.Print(w)
	}
}

// Listing returns the report of a list that has a table for terminals and --write-out table only.
func Listing(t *term.Table, empty string) Report {
	return Report{Text: List(t, empty), Table: t.Cells()}
}

// Plain returns a Report.Text that prints text.
func Plain(text string) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := io.WriteString(w, text)
		return err
	}
}

// Members returns the table of members for a terminal. Roles and connections are those that view
// reports; it is nil if the responding member did not provide it.
func Members(members []*pb.Member, view *conclavepb.RaftReport) *term.Table {
	t := term.NewTable(
		term.Column{Name: "name"}, term.Column{Name: "id"}, term.Column{Name: "role"}, term.Column{Name: "status"},
		term.Column{Name: "client urls", Wrap: true, Drop: 1}, term.Column{Name: "peer urls", Wrap: true, Drop: 2},
	)

	members = slices.SortedStableFunc(slices.Values(members), func(a, b *pb.Member) int { return strings.Compare(a.GetName(), b.GetName()) })
	for _, m := range members {
		role := term.Plain.Text("voter")
		status := memberStatus(m, view)
		switch {
		case m.GetIsLearner():
			role.Value = "learner"
		case sameID(view.GetLeader(), m.GetID()):
			role = term.Bold.Text("leader")
		case view.GetLeader() != "" && status.Color == term.Good:
			role.Value = "follower"
		}
		t.Row(m.GetName(), ID(m.GetID()), role, status, strings.Join(m.GetClientURLs(), " "), strings.Join(m.GetPeerURLs(), " "))
	}
	return t
}

func sameID(text string, id uint64) bool { return strings.TrimLeft(text, "0") == ID(id) }

func memberStatus(m *pb.Member, view *conclavepb.RaftReport) term.Text {
	i := slices.IndexFunc(view.GetPeers(), func(p *conclavepb.RaftPeer) bool { return sameID(p.GetId(), m.GetID()) })
	switch {
	case m.GetName() == "":
		return term.Warn.Text("unstarted")
	case sameID(view.GetMemberId(), m.GetID()):
		return term.Good.Text("connected")
	case i < 0:
		return term.Plain.Text("started")
	case view.GetPeers()[i].GetInbound() || view.GetPeers()[i].GetOutbound():
		return term.Good.Text("connected")
	}
	return term.Bad.Text("unreachable")
}

// Alarms returns the table of alarms.
func Alarms(r *clientv3.AlarmResponse, names Names) *term.Table {
	t := term.NewTable(term.Column{Name: "member"}, term.Column{Name: "alarm"})
	for _, a := range r.Alarms {
		t.Row(names.Of(a.GetMemberID()), term.Bad.Text(a.GetAlarm().String()))
	}
	return t
}

func statusTable(list []EndpointStatus) *term.Table {
	t := term.NewTable(
		term.Column{Name: "endpoint"}, term.Column{Name: "member"}, term.Column{Name: "role"}, term.Column{Name: "version", Drop: 3},
		term.Column{Name: "db size", Right: true}, term.Column{Name: "in use", Right: true, Drop: 2}, term.Column{Name: "quota", Right: true, Drop: 4},
		term.Column{Name: "term", Right: true, Drop: 5}, term.Column{Name: "index", Right: true, Drop: 1},
		term.Column{Name: "errors", Wrap: true, OmitEmpty: true},
	)

	for _, st := range list {
		r := (*pb.StatusResponse)(st.Status)
		id := r.GetHeader().GetMemberId()
		role := term.Plain.Text("follower")
		switch {
		case r.GetIsLearner():
			role.Value = "learner"
		case r.GetLeader() == id:
			role = term.Bold.Text("leader")
		}

		quota := ""
		if r.GetDbSizeQuota() > 0 {
			quota = BytesText(r.GetDbSizeQuota())
		}
		t.Row(st.Endpoint, cmp.Or(st.Name, Names(nil).Of(id)), role, r.GetVersion(), BytesText(r.GetDbSize()), BytesText(r.GetDbSizeInUse()), quota,
			r.GetRaftTerm(), r.GetRaftIndex(), term.Bad.Text(strings.Join(r.GetErrors(), ", ")))
	}
	return t
}

func backupTable(all []Backup, now time.Time) *term.Table {
	t := term.NewTable(
		term.Column{Name: "name"}, term.Column{Name: "taken"}, term.Column{Name: "revision", Right: true, Drop: 2},
		term.Column{Name: "size", Right: true, Drop: 1}, term.Column{Name: "key", OmitEmpty: true}, term.Column{Name: "status", OmitEmpty: true},
	)
	for _, b := range all {
		style := term.Good
		if b.Incomplete {
			style = term.Bad
		}
		t.Row(b.Name, Relative(b.Time, now), b.Revision, BytesText(b.Size), b.key(), style.Text(b.row()[4]))
	}
	return t
}

// table prints rows under a header on a terminal, and separated by commas elsewhere.
func (p *simplePrinter) table(header []string, rows ...[]string) error {
	if !term.IsScreen(p.Out) || len(rows) == 0 {
		return p.rows(rows)
	}

	columns := make([]term.Column, len(header))
	for i, name := range header {
		columns[i].Name = name
	}

	t := term.NewTable(columns...)
	for _, row := range rows {
		cells := make([]any, len(row))
		for i, cell := range row {
			cells[i] = cell
		}
		t.Row(cells...)
	}
	return t.Print(p.Out)
}

// member returns a member's ID as etcdctl pads it or, on a terminal, its name and ID.
func (p *simplePrinter) member(id uint64, members []*pb.Member) string {
	for _, m := range members {
		if m.GetID() == id && m.GetName() != "" && term.IsScreen(p.Out) {
			return fmt.Sprintf("%s (%x)", m.GetName(), id)
		}
	}
	return fmt.Sprintf("%16x", id)
}
