package printing

import (
	"io"

	"github.com/conclave-kv/conclave/internal/base/term"
)

// Report is a result in the forms that it supports. Commands that only conclave has use it, so
// that they need no method in each printer.
type Report struct {
	Text   func(io.Writer) error // the default format
	Screen func(io.Writer) error // the default format on a terminal; nil: Text
	Table  [][]string            // the header first; nil: this has no table
	Value  any                   // for JSON
}

func (p *simplePrinter) Report(r Report) error {
	if r.Screen != nil && term.IsScreen(p.Out) {
		return r.Screen(p.Out)
	}
	return r.Text(p.Out)
}

func (p *jsonPrinter) Report(r Report) error { return p.write(r.Value) }
func (u unsupported) Report(Report) error    { return u.err() }

func (p *tablePrinter) Report(r Report) error {
	if r.Table == nil {
		return p.err()
	}
	return writeTable(p.out, r.Table[0], r.Table[1:])
}
