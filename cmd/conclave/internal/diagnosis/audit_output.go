package diagnosis

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/api/auditsearch"
	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// auditTableRows bounds memory: a longer result is printed as several tables.
const auditTableRows = 1000

// auditDetails are the fields of a record that a row shows. JSON has all of them.
var auditDetails = []string{
	"name", "cn", "holder", "role", "permission", "right", "rule", "limit", "serial", "action", "alarm", "id", "added", "peer_urls", "size",
	"lease_id", "ttl", "deleted", "compact_revision", "keep", "already_evicted", "revoked",
}

// auditOutput prints the matches of a search as they arrive.
type auditOutput struct {
	*session.Session
	json  bool
	found int
	rows  [][]string // not yet printed
}

func newAuditOutput(s *session.Session) *auditOutput {
	return &auditOutput{Session: s, json: session.WantsJSON(s.CLI)}
}

func (o *auditOutput) add(m *conclavepb.AuditMatch) error {
	record, err := decodeAuditRecord(m.GetRecord())
	if err != nil {
		return fmt.Errorf("invalid audit record from member %s: %w", m.GetMember(), err)
	}

	o.found++
	if o.json {
		return o.addJSON(m, record)
	}

	timestamp := m.GetTime()
	if parsed, err := time.Parse(time.RFC3339, timestamp); err == nil && o.OnTerminal() {
		timestamp = parsed.Local().Format(time.DateTime + " MST")
	}
	user, _ := record["user"].(string)
	method, _ := record["rpc"].(string)

	changes := m.GetChanges()
	if len(changes) == 0 && o.CLI.Bool("denied") {
		changes = auditsearch.Attempted(m.GetRecord())
	}
	if len(changes) == 0 {
		changes = []*conclavepb.AuditChange{{}}
	}
	for _, change := range changes {
		o.rows = append(o.rows, []string{
			timestamp, auditWord(m.GetMember()), auditWord(user), cmp.Or(change.GetKind(), "-"), auditMethod(method),
			auditTarget(change, record, m.GetUncertain()),
		})
	}

	if len(o.rows) < auditTableRows {
		return nil
	}
	return o.flush()
}

// limitReached reports whether older matches may have been left out.
func (o *auditOutput) limitReached() bool { return o.found > 0 && o.found == o.CLI.Int("limit") }

// decodeAuditRecord returns the fields of a line. It adds lease_id, in the form that the lease commands accept.
func decodeAuditRecord(line string) (record map[string]any, err error) {
	decoder := json.NewDecoder(strings.NewReader(line))
	decoder.UseNumber()
	if err := decoder.Decode(&record); err != nil {
		return nil, err
	}

	for _, name := range []string{"lease", "granted"} {
		number, _ := record[name].(json.Number)
		if id, err := number.Int64(); err == nil {
			record["lease_id"] = fmt.Sprintf("%016x", id)
		}
	}
	return record, nil
}

// addJSON prints one element of the result's list. finishJSON closes the list.
func (o *auditOutput) addJSON(m *conclavepb.AuditMatch, record map[string]any) error {
	element, err := json.Marshal(struct {
		Time      string                    `json:"time"`
		Member    string                    `json:"member"`
		Changes   []*conclavepb.AuditChange `json:"changes,omitempty"`
		Uncertain string                    `json:"uncertain,omitempty"`
		Record    map[string]any            `json:"record"`
	}{m.GetTime(), m.GetMember(), m.GetChanges(), m.GetUncertain(), record})
	if err != nil {
		return err
	}

	separator := ","
	if o.found == 1 {
		separator = `{"matches":[`
	}
	_, err = fmt.Fprintf(o.CLI.App.Writer, "%s%s", separator, element)
	return err
}

func (o *auditOutput) finishJSON(last *conclavepb.AuditSearchResponse) error {
	fields := session.Fields{
		"complete": len(last.GetGaps()) == 0,
		"gaps":     append([]*conclavepb.AuditGap{}, last.GetGaps()...),
		"searched": append([]*conclavepb.AuditCoverage{}, last.GetSearched()...),
	}
	if o.CLI.IsSet("limit") {
		fields["limit_reached"] = o.limitReached()
	}
	summary, err := json.Marshal(fields)
	if err != nil {
		return err
	}

	// Close the list of matches, and splice the fields of the summary into the same object.
	closing := "],"
	if o.found == 0 {
		closing = `{"matches":[],`
	}
	_, err = fmt.Fprintf(o.CLI.App.Writer, "%s%s\n", closing, summary[len("{"):])
	return err
}

// flush prints the rows that were added since the last call.
func (o *auditOutput) flush() error {
	if len(o.rows) == 0 {
		return nil
	}

	table := term.NewTable(term.Column{Name: "TIME"}, term.Column{Name: "MEMBER", Drop: 1}, term.Column{Name: "USER"},
		term.Column{Name: "KIND"}, term.Column{Name: "REQUEST"}, term.Column{Name: "TARGET", Wrap: true})
	var lines strings.Builder
	for _, row := range o.rows {
		table.Row(row[0], row[1], row[2], row[3], row[4], row[5])
		fmt.Fprintln(&lines, strings.Join(row, ", "))
	}
	o.rows = nil

	return o.Print.Report(printing.Report{Text: printing.Plain(lines.String()), Screen: printing.List(table, ""), Table: table.Cells()})
}

// finish says what was searched and what is missing. It returns an error if the result is incomplete.
func (o *auditOutput) finish(last *conclavepb.AuditSearchResponse) error {
	if err := o.flush(); err != nil {
		return err
	}
	if !o.json {
		printAuditCoverage(o.Stderr, o.found, last.GetSearched())
	} else if err := o.finishJSON(last); err != nil {
		return err
	}

	if o.limitReached() {
		session.PrintMessage(o.Stderr, "Note: ", fmt.Sprintf("--limit %d was reached; older records may match too", o.found))
	}
	if o.CLI.Bool("denied") {
		session.PrintMessage(o.Stderr, "Note: ", "a revoked or expired certificate is refused before any request, so only the member's own log has it")
	}
	if o.CLI.IsSet("about") {
		list := session.CommandLine(o.CLI.App, "cert", "list")
		session.PrintMessage(o.Stderr, "Note: ", "certificates issued with the cluster secret are not in the audit log; see "+list)
	}

	for _, gap := range last.GetGaps() {
		session.PrintMessage(o.Stderr, "Warning: ", term.Escape(gap.GetMessage()))
	}
	if len(last.GetGaps()) > 0 {
		return exit.Failf(exit.Failed, "the result is incomplete")
	}
	return nil
}

func printAuditCoverage(w io.Writer, found int, searched []*conclavepb.AuditCoverage) {
	var logs []string
	for _, log := range searched {
		logs = append(logs, auditWord(log.GetMember())+" back to "+log.GetSince())
	}
	coverage := cmp.Or(strings.Join(logs, ", "), "no log")
	session.PrintMessage(w, "", fmt.Sprintf("Found %s. Searched %s.", printing.Count(found, "record"), coverage))
}

// auditMethod shortens a gRPC method, and quotes an HTTP method with its path.
func auditMethod(method string) string {
	if strings.HasPrefix(method, "/") {
		method = auditsearch.ShortMethod(method)
	}
	return auditWord(method)
}

// auditTarget describes the keys and names of a change.
func auditTarget(change *conclavepb.AuditChange, record map[string]any, uncertain string) string {
	var parts []string
	if len(change.GetKey()) > 0 {
		parts = append(parts, auditKeys(string(change.GetKey()), string(change.GetRangeEnd())))
	}

	parts = append(parts, auditFields(record, auditDetails...)...)

	onKeys := change.GetKind() == auditsearch.Put || change.GetKind() == auditsearch.Delete
	if revision, ok := record["revision"]; ok && onKeys {
		parts = append(parts, fmt.Sprint("revision=", revision))
	}
	if digest, ok := record["file_sha256"].(string); ok {
		parts = append(parts, fmt.Sprintf("file_sha256=%.12s", digest))
	}
	if record["decision"] == string(audit.RefusedRight) {
		parts = append(parts, auditFields(record, "certificate_cn", "remote")...)
		parts = append(parts, "(denied)")
	}
	if uncertain != "" {
		parts = append(parts, "(uncertain: "+uncertain+")")
	}
	return cmp.Or(strings.Join(parts, " "), "-")
}

// auditFields returns NAME=VALUE for each of the fields that a record has.
func auditFields(record map[string]any, names ...string) (fields []string) {
	for _, name := range names {
		if value, ok := record[name]; ok {
			fields = append(fields, name+"="+auditWord(fmt.Sprint(value)))
		}
	}
	return fields
}

func auditKeys(key, end string) string {
	switch {
	case end == "":
		return auditWord(key)
	case end == "\x00" && key == "\x00":
		return "all keys"
	case end == "\x00":
		return "from " + auditWord(key)
	case end == clientv3.GetPrefixRangeEnd(key):
		return "prefix " + auditWord(key)
	}
	return "from " + auditWord(key) + " to before " + auditWord(end)
}

// auditWord quotes a name or key that could be mistaken for further fields or rows.
func auditWord(text string) string {
	if text == "-" || !term.IsPrintable(text) || strings.ContainsAny(text, "\" ,\t\n") {
		return strconv.Quote(text)
	}
	return cmp.Or(text, "-")
}
