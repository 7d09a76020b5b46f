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

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func topCommand() *cli.Command {
	return &cli.Command{
		Name:  "top",
		Usage: "Show cluster-wide request rates by user, role or prefix",
		Description: "On a terminal, the display refreshes until you press q. Each member tracks its 256 busiest clients and prefixes.\n" +
			"If authentication is enabled, this command requires the root role or the right operate.",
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

// String quotes names, because clients choose them and they may contain control characters.
func (n topName) String() string {
	switch {
	case n.Address != "":
		return n.Address
	case n != topName{}:
		return strconv.Quote(n.User + n.Role + n.Prefix) // only one of them is set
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
	// Share is this row's fraction of the time spent on all requests.
	Share   float64 `json:"share"`
	Refused float64 `json:"refused"`
}

// topOptions holds the validated flags of top.
type topOptions struct {
	by       string // "user", "role" or "prefix"
	interval time.Duration
	maxRows  int
}

func parseTopOptions(c *cli.Context) (topOptions, error) {
	opts := topOptions{by: c.String("by"), interval: c.Duration("interval"), maxRows: c.Int("rows")}
	switch {
	case c.NArg() > 0:
		return opts, exit.Failf(exit.BadArgs, "top takes no arguments")
	case !slices.Contains([]string{"user", "role", "prefix"}, opts.by):
		return opts, exit.Failf(exit.BadArgs, "--by %q must be user, role or prefix", opts.by)
	case opts.interval <= 0 || opts.maxRows < 1:
		return opts, exit.Failf(exit.BadArgs, "--interval and --rows must be greater than 0")
	}
	return opts, nil
}

func runTop(c *cli.Context) error {
	opts, err := parseTopOptions(c)
	if err != nil {
		return err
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

	// Each member counts only the requests that it serves, so all of them are polled.
	polled := make([]*topMember, len(endpoints))
	for i, endpoint := range endpoints {
		polled[i] = &topMember{endpoint: endpoint}
		defer polled[i].close()
	}
	return pollTop(c, s, polled, opts)
}

// pollTop prints the rates after one interval or, on a terminal, after each interval until the user quits.
// Members report cumulative counters, so a rate takes two samples.
func pollTop(c *cli.Context, s *session.Session, polled []*topMember, opts topOptions) error {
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

	for wait.For(c.Context, opts.interval) {
		after, now, err := fetchUsages(s, polled)
		if c.Context.Err() != nil {
			return nil //nolint:nilerr // the user has quit
		}
		if err != nil {
			return err
		}

		rows := topRows(before, after, opts.by, now.Sub(began).Seconds())
		rows = rows[:min(len(rows), opts.maxRows)]
		if live {
			term.Clear(c.App.Writer)
		}
		err = s.Print.Report(printing.Report{
			Text:  func(w io.Writer) error { return printTop(w, opts.by, rows) },
			Table: topTable(opts.by, rows),
			Value: printing.Regular(rows),
		})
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

	members := make(map[uint64]*conclavepb.UsageResponse) // a member may have several URLs
	for _, resp := range responses {
		if resp != nil {
			members[resp.GetMemberId()] = resp
		}
	}
	if len(members) == 0 {
		return nil, time.Time{}, errs[0]
	}

	for i, m := range polled {
		newlyFailed := errs[i] != nil && m.err == nil
		if newlyFailed && s.CLI.Context.Err() == nil {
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
	sums, total := sumUsage(before, after, by)
	perSecond := func(n uint64) float64 { return float64(n) / seconds }

	rows := []topRow{}
	for name, sum := range sums {
		if sum.idle() {
			continue
		}
		rows = append(rows, topRow{
			topName:  name,
			Reads:    perSecond(sum.reads),
			Writes:   perSecond(sum.writes),
			BytesIn:  perSecond(sum.bytesIn),
			BytesOut: perSecond(sum.bytesOut),
			Share:    float64(sum.microseconds) / float64(max(total.microseconds, 1)),
			Refused:  perSecond(sum.refused),
		})
	}

	slices.SortFunc(rows, func(a, b topRow) int {
		return cmp.Or(
			cmp.Compare(b.Share, a.Share),
			cmp.Compare(b.Reads+b.Writes, a.Reads+a.Writes),
			cmp.Compare(a.String(), b.String()),
		)
	})
	return rows
}

// sumUsage adds up the usage of all members between two samples. A user with several roles counts in the
// row of each role, but only once in the total.
func sumUsage(before, after map[uint64]*conclavepb.UsageResponse, by string) (sums map[topName]usageCounters, total usageCounters) {
	sums = make(map[topName]usageCounters)
	for id, sample := range after {
		if before[id] == nil { // the member has no earlier sample
			continue
		}

		for _, delta := range usageDeltas(usagesBy(before[id], by), usagesBy(sample, by)) {
			total = total.plus(delta.increase)
			for _, name := range usageNames(delta.entry, by) {
				sums[name] = sums[name].plus(delta.increase)
			}
		}
	}
	return sums, total
}

// usageCounters holds the counters of a conclavepb.Usage, for arithmetic.
type usageCounters struct {
	reads, writes, refused uint64
	bytesIn, bytesOut      uint64
	microseconds           uint64
}

func countersOf(u *conclavepb.Usage) usageCounters {
	return usageCounters{
		reads:        u.GetReads(),
		writes:       u.GetWrites(),
		refused:      u.GetRefused(),
		bytesIn:      u.GetBytesIn(),
		bytesOut:     u.GetBytesOut(),
		microseconds: u.GetMicroseconds(),
	}
}

func (c usageCounters) idle() bool { return c.reads+c.writes+c.refused+c.bytesOut == 0 }

func (c usageCounters) plus(other usageCounters) usageCounters {
	return usageCounters{
		reads:        c.reads + other.reads,
		writes:       c.writes + other.writes,
		refused:      c.refused + other.refused,
		bytesIn:      c.bytesIn + other.bytesIn,
		bytesOut:     c.bytesOut + other.bytesOut,
		microseconds: c.microseconds + other.microseconds,
	}
}

// since returns the increase over old. If a counter has decreased, they were all reset, for example by a
// restart, and the increase is c itself.
func (c usageCounters) since(old usageCounters) usageCounters {
	fewerRequests := c.reads < old.reads || c.writes < old.writes || c.refused < old.refused
	fewerBytes := c.bytesIn < old.bytesIn || c.bytesOut < old.bytesOut
	if fewerRequests || fewerBytes || c.microseconds < old.microseconds {
		return c
	}

	return usageCounters{
		reads:        c.reads - old.reads,
		writes:       c.writes - old.writes,
		refused:      c.refused - old.refused,
		bytesIn:      c.bytesIn - old.bytesIn,
		bytesOut:     c.bytesOut - old.bytesOut,
		microseconds: c.microseconds - old.microseconds,
	}
}

// usageDelta is the usage of one client or prefix between two samples of a member.
type usageDelta struct {
	entry    *conclavepb.Usage // names the client or prefix; nil for "(others)"
	increase usageCounters
}

// usageDeltas compares two samples of a member.
func usageDeltas(before, after []*conclavepb.Usage) (deltas []usageDelta) {
	old := make(map[string]usageCounters)
	var totalBefore usageCounters
	for _, u := range before {
		old[usageKey(u)] = countersOf(u)
		totalBefore = totalBefore.plus(countersOf(u))
	}

	othersKey := usageKey(nil)
	var totalAfter, namedIncrease usageCounters
	for _, u := range after {
		totalAfter = totalAfter.plus(countersOf(u))
		if key := usageKey(u); key != othersKey {
			increase := countersOf(u).since(old[key])
			deltas = append(deltas, usageDelta{entry: u, increase: increase})
			namedIncrease = namedIncrease.plus(increase)
		}
	}

	// When a member drops an entry from its table, the entry's entire count moves to "(others)", which
	// would look like a burst of requests. So that row gets the total increase minus that of the named entries.
	totalIncrease := totalAfter.since(totalBefore)
	return append(deltas, usageDelta{increase: totalIncrease.since(namedIncrease)})
}

func usagesBy(r *conclavepb.UsageResponse, by string) []*conclavepb.Usage {
	if by == "prefix" {
		return r.GetPrefixes()
	}
	return r.GetCallers()
}

// usageKey identifies the same entry in different samples.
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
		names = []topName{{}} // a client without roles counts as "(others)"
	}
	return names
}

// topTable returns the cells of the table. The first row is the header.
func topTable(by string, rows []topRow) [][]string {
	table := [][]string{{by, "time", "reads/s", "writes/s", "in/s", "out/s", "refused/s"}}
	for _, r := range rows {
		table = append(table, []string{
			r.String(),
			fmt.Sprintf("%.0f %%", 100*r.Share),
			fmt.Sprintf("%.1f", r.Reads),
			fmt.Sprintf("%.1f", r.Writes),
			printing.BytesText(int64(r.BytesIn)),
			printing.BytesText(int64(r.BytesOut)),
			fmt.Sprintf("%.1f", r.Refused),
		})
	}
	return table
}

func printTop(w io.Writer, by string, rows []topRow) error {
	if len(rows) == 0 {
		_, err := fmt.Fprintln(w, "No key requests in this interval")
		return err
	}

	cells := topTable(by, rows)
	if term.IsScreen(w) {
		return printTopOnScreen(w, cells)
	}

	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, row := range cells {
		fmt.Fprintln(t, strings.Join(row, "\t"))
	}
	return t.Flush()
}

// printTopOnScreen prints the table for a terminal, with the numbers aligned to the right.
func printTopOnScreen(w io.Writer, cells [][]string) error {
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
