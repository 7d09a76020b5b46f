package member

import (
	"cmp"
	"context"
	"io"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member/autopilot"
)

// printMembers prints a member list. On a terminal, it adds the roles and connections that the
// responding member knows, if the caller may see them.
func printMembers(s *session.Session, cl *clientv3.Client, list *clientv3.MemberListResponse) error {
	if !s.OnTerminal() {
		return s.Print.MemberList(list)
	}
	ctx, cancel := context.WithTimeout(s.CLI.Context, client.ProbeTimeout)
	defer cancel()
	view, _ := conclavepb.NewDebugClient(cl.ActiveConnection()).Raft(ctx, &conclavepb.RaftReportRequest{}) // optional
	return s.Print.Report(printing.Listing(printing.Members(list.Members, view), "No members."))
}

// showUpgrade is upgradeText for a terminal.
func showUpgrade(w io.Writer, r *conclavepb.UpgradeStatusResponse, summary string) error {
	t := term.NewTable(term.Column{Name: "name"}, term.Column{Name: "id"}, term.Column{Name: "supported level"})
	byName := func(a, b *conclavepb.MemberLevel) int { return autopilot.CompareNames(a.GetName(), b.GetName()) }
	for _, m := range slices.SortedFunc(slices.Values(r.GetMembers()), byName) {
		var level any = m.GetLevel()
		if m.GetLevel() == 0 {
			level = term.Warn.Text("unknown")
		}
		t.Row(m.GetName(), printing.ID(m.GetId()), level)
	}
	return cmp.Or(t.Print(w), term.Paragraph(w, term.Text{}, term.Plain.Text("\n"+summary)))
}
