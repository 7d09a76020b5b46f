package commands

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/cmd/conclave/printing"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func topCommand() *cli.Command {
	return &cli.Command{
		Name:  "top",
		Usage: "Show cluster-wide request rates by user, role or prefix",
		Description: "On a terminal, the display refreshes until you press q. Each member tracks its 256 busiest clients and prefixes.\n" +
			"If authentication is enabled, this command requires the root role.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "by", Value: "user", Usage: "group by user, role or prefix; anonymous clients are listed by address"},
			&cli.DurationFlag{Name: "interval", Value: 2 * time.Second, Usage: "sampling interval"},
			&cli.IntFlag{Name: "rows", Value: 20, Usage: "maximum number of rows"},
			&cli.BoolFlag{Name: "once", Usage: "stop after the first interval"},
		},
		Action: runTop,
	}
}

// topName identifies a row. It is empty for the row that aggregates all others.
type topName struct {
	User    string `json:"user,omitempty"`
	Address string `json:"address,omitempty"` // of a client without a name
	Role    string `json:"role,omitempty"`
	Prefix  string `json:"prefix,omitempty"`
}

// String quotes names, because they come from outside.
func (n topName) String() string {
	switch {
	case n.Address != "":
		return n.Address
	case n != topName{}:
		return strconv.Quote(n.User + n.Role + n.Prefix) // it has one of them
	}
	return "(others)"
}

// topRow holds the per-second rates of one client, role or prefix.
type topRow struct {
	topName
	Reads    float64 `json:"reads"`
	Writes   float64 `json:"writes"`
	BytesIn  float64 `json:"bytesIn"`
	BytesOut float64 `json:"bytesOut"`
	// Share is the part of the time that all requests together took.
	Share   float64 `json:"share"`
	Refused float64 `json:"refused"`
}

func runTop(c *cli.Context) error {
	by, interval := c.String("by"), c.Duration("interval")
	switch {
	case c.NArg() > 0:
		return exit.Failf(exit.BadArgs, "top takes no arguments")
	case !slices.Contains([]string{"user", "role", "prefix"}, by):
		return exit.Failf(exit.BadArgs, "--by %q must be user, role or prefix", by)
	case interval <= 0 || c.Int("rows") < 1:
		return exit.Failf(exit.BadArgs, "--interval and --rows must be greater than 0")
	}
	s, err := session.New(c)
	if err != nil {
		return err
	}
	endpoints, err := s.ClientURLs()
	if err != nil {
		return err
	}
	if len(endpoints) == 0 {
		return errors.New("no member has published a client URL yet")
	}
	polled := make([]*topMember, len(endpoints))
	for i, endpoint := range endpoints {
		polled[i] = &topMember{endpoint: endpoint}
		defer polled[i].close()
	}
	before, began, err := fetchUsages(s, polled)
	if err != nil {
		return err
	}
	live := term.Width(c.App.Writer) > 0 && !c.Bool("once") && c.String("write-out") == "simple"
	if live {
		var restore func()
		c.Context, restore = term.UntilQuit(c.Context, c.App.Reader)
		defer restore()
	}
	for wait.For(c.Context, interval) {
		after, now, err := fetchUsages(s, polled)
		if c.Context.Err() != nil {
			return nil //nolint:nilerr // the user has quit
		}
		if err != nil {
			return err
		}
		rows := topRows(before, after, by, now.Sub(began).Seconds())
		rows = rows[:min(len(rows), c.Int("rows"))]
		if live {
			term.Clear(c.App.Writer)
		}
		err = s.Print.Report(printing.Report{Text: func(w io.Writer) error { return printTop(w, by, rows) }, Table: topTable(by, rows), Value: printing.Regular(rows)})
		if err != nil || !live {
			return err
		}
		before, began = after, now
	}
	return nil
}

// topMember is one URL of a member, with a connection that is reused.
type topMember struct {
	endpoint string
	client   *clientv3.Client
	err      error // of the last request
}

func (m *topMember) close() {
	if m.client != nil {
		_ = m.client.Close() // no further requests
	}
}

// fetchUsages queries all members concurrently, and returns the responses by member ID. It reports
// each failing member once. If none responds, it returns the first one's error.
func fetchUsages(s *session.Session, polled []*topMember) (map[uint64]*conclavepb.UsageResponse, time.Time, error) {
	responses := make([]*conclavepb.UsageResponse, len(polled))
	errs := make([]error, len(polled))
	var wg sync.WaitGroup
	for i, m := range polled {
		wg.Go(func() { responses[i], errs[i] = fetchUsage(s, m) })
	}
	wg.Wait()
	members := make(map[uint64]*conclavepb.UsageResponse) // one may have several URLs
	for _, a := range responses {
		if a != nil {
			members[a.GetMemberId()] = a
		}
	}
	if len(members) == 0 {
		return nil, time.Time{}, errs[0]
	}
	for i, m := range polled {
		if errs[i] != nil && m.err == nil && s.CLI.Context.Err() == nil {
			fmt.Fprintf(s.CLI.App.ErrWriter, "%s did not respond: %v\n", m.endpoint, exit.Readable(errs[i]))
		}
		m.err = errs[i]
	}
	return members, time.Now(), nil
}

func fetchUsage(s *session.Session, m *topMember) (resp *conclavepb.UsageResponse, err error) {
	if m.client == nil {
		if m.client, err = s.ConnectTo([]string{m.endpoint}); err != nil {
			return nil, err
		}
	}
	ctx, cancel := s.Timeout()
	defer cancel()
	if resp, err = conclavepb.NewSharesClient(m.client.ActiveConnection()).Usage(ctx, &conclavepb.UsageRequest{}); err != nil {
		return nil, explainLimitsError(err)
	}
	return resp, nil
}

// topRows returns the rates between two samples of each member, busiest first.
func topRows(before, after map[uint64]*conclavepb.UsageResponse, by string, seconds float64) []topRow {
	sums, all := make(map[topName]amounts), amounts{}
	for id, now := range after {
		if before[id] == nil { // it has no earlier sample
			continue
		}
		for _, u := range deltas(usagesBy(before[id], by), usagesBy(now, by)) {
			all = all.plus(u.amounts)
			for _, name := range usageNames(u.of, by) {
				sums[name] = sums[name].plus(u.amounts)
			}
		}
	}
	rows := []topRow{}
	for name, n := range sums {
		if n.reads+n.writes+n.refused+n.out == 0 {
			continue
		}
		second := func(n uint64) float64 { return float64(n) / seconds }
		rows = append(rows, topRow{name, second(n.reads), second(n.writes), second(n.in), second(n.out), float64(n.micros) / float64(max(all.micros, 1)), second(n.refused)})
	}
	slices.SortFunc(rows, func(a, b topRow) int {
		return cmp.Or(cmp.Compare(b.Share, a.Share), cmp.Compare(b.Reads+b.Writes, a.Reads+a.Writes), cmp.Compare(a.String(), b.String()))
	})
	return rows
}

// amounts are the numbers of a usage.
type amounts struct{ reads, writes, refused, in, out, micros uint64 }

func amountsOf(u *conclavepb.Usage) amounts {
	return amounts{u.GetReads(), u.GetWrites(), u.GetRefused(), u.GetBytesIn(), u.GetBytesOut(), u.GetMicroseconds()}
}

func (a amounts) plus(o amounts) amounts {
	return amounts{a.reads + o.reads, a.writes + o.writes, a.refused + o.refused, a.in + o.in, a.out + o.out, a.micros + o.micros}
}

// since returns the increase over earlier counters, or a itself if the counters were reset.
func (a amounts) since(o amounts) amounts {
	reset := a.reads < o.reads || a.writes < o.writes || a.refused < o.refused || a.in < o.in || a.out < o.out || a.micros < o.micros
	if reset {
		return a
	}
	return amounts{a.reads - o.reads, a.writes - o.writes, a.refused - o.refused, a.in - o.in, a.out - o.out, a.micros - o.micros}
}

// delta is the usage of one client or prefix between two samples of a member.
type delta struct {
	of *conclavepb.Usage
	amounts
}

// deltas compares two samples of a member. When an entry is evicted from the member's table, its
// entire count moves to the others. Their delta is therefore the total minus that of the named
// entries.
func deltas(before, after []*conclavepb.Usage) (list []delta) {
	old := make(map[string]amounts)
	var was, is, named amounts
	for _, u := range before {
		old[usageKey(u)] = amountsOf(u)
		was = was.plus(amountsOf(u))
	}
	for _, u := range after {
		is = is.plus(amountsOf(u))
		if key := usageKey(u); key != usageKey(nil) {
			r := delta{u, amountsOf(u).since(old[key])}
			list, named = append(list, r), named.plus(r.amounts)
		}
	}
	return append(list, delta{nil, is.since(was).since(named)})
}

func usagesBy(r *conclavepb.UsageResponse, by string) []*conclavepb.Usage {
	if by == "prefix" {
		return r.GetPrefixes()
	}
	return r.GetCallers()
}

func usageKey(u *conclavepb.Usage) string {
	return u.GetUser() + "\x00" + u.GetAddress() + "\x00" + string(u.GetPrefix())
}

// usageNames returns the rows that a usage belongs to. A user has one for each role.
func usageNames(u *conclavepb.Usage, by string) (names []topName) {
	if by != "role" {
		return []topName{{User: u.GetUser(), Address: u.GetAddress(), Prefix: string(u.GetPrefix())}}
	}
	for _, role := range u.GetRoles() {
		names = append(names, topName{Role: role})
	}
	if names == nil {
		names = []topName{{}}
	}
	return names
}

func topTable(by string, rows []topRow) [][]string {
	table := [][]string{{by, "time", "reads/s", "writes/s", "in/s", "out/s", "refused/s"}}
	for _, r := range rows {
		table = append(table, []string{
			r.String(), fmt.Sprintf("%.0f %%", 100*r.Share), fmt.Sprintf("%.1f", r.Reads), fmt.Sprintf("%.1f", r.Writes),
			printing.BytesText(int64(r.BytesIn)), printing.BytesText(int64(r.BytesOut)), fmt.Sprintf("%.1f", r.Refused),
		})
	}
	return table
}

func printTop(w io.Writer, by string, rows []topRow) error {
	if len(rows) == 0 {
		_, err := fmt.Fprintln(w, "No key requests in this interval")
		return err
	}
	if term.IsScreen(w) {
		cells := topTable(by, rows)
		columns := make([]term.Column, len(cells[0]))
		for i, name := range cells[0] {
			columns[i] = term.Column{Name: name, Right: i > 0}
		}
		t := term.NewTable(columns...)
		for _, r := range cells[1:] {
			t.Row(r[0], r[1], r[2], r[3], r[4], r[5], r[6])
		}
		return t.Print(w)
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, row := range topTable(by, rows) {
		fmt.Fprintln(t, strings.Join(row, "\t"))
	}
	return t.Flush()
}
