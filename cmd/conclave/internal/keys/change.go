package keys

import (
	"crypto/sha256"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/conclave-kv/conclave/client/edit"
	"github.com/conclave-kv/conclave/client/revert"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/kubernetes"
)

// Readable returns text unchanged. It quotes bytes that are not text, and text that looks quoted.
func Readable(b []byte) string {
	if s := string(b); term.IsPrintable(s) && !strings.HasPrefix(s, `"`) {
		return s
	}
	return strconv.Quote(string(b))
}

// changeFields returns a change for JSON.
func changeFields(verb string, c revert.Change, values bool) session.Fields {
	fields := session.Fields{"change": verb, "key": c.Key}
	for name, kv := range map[string]*mvccpb.KeyValue{"before": c.Before, "after": c.After} {
		if kv == nil {
			continue
		}
		record := session.Fields{}
		if values {
			record["value"] = append([]byte{}, kv.Value...)
		}
		if kv.Lease != 0 {
			record["lease_id"] = leaseText(kv.Lease)
		}
		fields[name] = record
	}
	return fields
}

func leaseText(id int64) string {
	if id == 0 {
		return "none"
	}
	return fmt.Sprintf("%016x", uint64(id))
}

// printDiff prints how a change affects the value and the lease of its key.
func printDiff(flags *cli.Context, w io.Writer, c revert.Change) error {
	var out []any
	if from, to := c.Before.GetLease(), c.After.GetLease(); from != to {
		out = append(out, fmt.Sprintf("    lease: %s -> %s\n", leaseText(from), leaseText(to)))
	}

	before := valueLines(flags, c.Before)
	after := valueLines(flags, c.After)
	diff := visibleDiff(before, after)
	if term.IsScreen(w) {
		revert.Abbreviate(diff)
	}

	for _, line := range diff {
		text := string(line.Mark) + " " + line.Text
		if line.Mark == revert.Omitted {
			text = "..."
		}
		out = append(out, "    ", map[byte]term.Color{'-': term.Bad, '+': term.Good}[line.Mark].Text(text), "\n")
	}
	return term.Fprint(w, out...)
}

func decodeFlag() cli.Flag {
	return &cli.BoolFlag{Name: "decode", Usage: "show Kubernetes objects as YAML in the simple format; the default on a terminal, except for Secrets"}
}

// decoded returns the text that replaces a Kubernetes object, if --decode or a terminal calls for one.
func decoded(c *cli.Context, value []byte) (text string, ok bool) {
	if !c.Bool("decode") && (c.IsSet("decode") || !term.IsScreen(c.App.Writer)) {
		return "", false
	}
	text, kind, ok := kubernetes.YAML(value)
	if kind == "Secret" && !c.Bool("decode") {
		text = fmt.Sprintf("(Kubernetes Secret, %s; --decode shows it)", fingerprint(value))
	}
	return text, ok
}

func fingerprint(value []byte) string {
	sum := sha256.Sum256(value)
	return fmt.Sprintf("%s, SHA-256 %x...", printing.Count(len(value), "byte"), sum[:8])
}

// valueLines returns the lines of a value for people, and nil if there is no record.
func valueLines(c *cli.Context, kv *mvccpb.KeyValue) []string {
	if kv == nil {
		return nil
	}
	text, ok := decoded(c, kv.Value)
	if !ok {
		text = string(kv.Value)
	}
	if edit.IsBinary(text) {
		return []string{"(binary, " + fingerprint(kv.Value) + ")"}
	}
	return strings.Split(text, "\n")
}
