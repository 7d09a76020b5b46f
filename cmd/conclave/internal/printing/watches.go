package printing

import (
	"fmt"
	"strconv"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// WatchAnswer is the report of one endpoint about its watches.
type WatchAnswer struct {
	Endpoint string                    `json:"endpoint"`
	Report   *conclavepb.WatchesReport `json:"report,omitempty"`
	Error    string                    `json:"error,omitempty"`
}

var watchHeader = []string{"endpoint", "key", "range end", "user", "client", "state", "revision", "lag", "waiting", "blocked", "age", "error"}

func (p *jsonPrinter) WatchReports(list []WatchAnswer) error { return p.write(list) }

// WatchReports prints a row for each watch, and for each endpoint that failed.
func (p *tablePrinter) WatchReports(list []WatchAnswer) error {
	var rows [][]string
	for _, a := range list {
		if a.Error != "" {
			row := make([]string, len(watchHeader))
			row[0], row[len(row)-1] = a.Endpoint, a.Error
			rows = append(rows, row)
		}
		for _, w := range a.Report.GetWatches() {
			rows = append(rows, []string{
				a.Endpoint, strconv.Quote(string(w.Key)), strconv.Quote(string(w.RangeEnd)), w.User, w.RemoteAddr, w.State,
				fmt.Sprint(w.Revision), fmt.Sprint(w.Lag), BytesText(w.WaitingBytes), formatSeconds(w.BlockedSeconds), formatSeconds(w.AgeSeconds), "",
			})
		}
	}
	return writeTable(p.out, watchHeader, rows)
}

// WatchReports prints a paragraph for each member, with two lines for each watch.
func (p *simplePrinter) WatchReports(list []WatchAnswer) error {
	for i, a := range list {
		if !printHeading(p.Out, i, a.Endpoint, a.Error) {
			continue
		}

		r := a.Report
		reportLine(p.Out, "watches", "%d, %d of them slow", r.Total, r.Slow)
		for _, w := range r.Watches {
			reportLine(p.Out, w.State, "%s by %s", watchedRange(w), watchClient(w))
			blocked := ""
			if w.BlockedSeconds >= 1 {
				blocked = "; the client has read nothing for " + formatSeconds(w.BlockedSeconds)
			}
			reportLine(p.Out, "", "at revision %d, %d behind; %s waiting; %s old%s", w.Revision, w.Lag, BytesText(w.WaitingBytes), formatSeconds(w.AgeSeconds), blocked)
		}
		if r.LeftOut > 0 {
			reportLine(p.Out, "", "and %d more", r.LeftOut)
		}
	}
	return nil
}

// watchedRange formats the key range of a watch.
func watchedRange(w *conclavepb.WatchReport) string {
	key := strconv.Quote(string(w.Key))
	switch end := string(w.RangeEnd); end {
	case "":
		return key
	case "\x00":
		return "from " + key + " onward"
	default:
		return key + " to " + strconv.Quote(end)
	}
}

func watchClient(w *conclavepb.WatchReport) string {
	if w.User == "" {
		return w.RemoteAddr
	}
	return fmt.Sprintf("%q at %s", w.User, w.RemoteAddr)
}
