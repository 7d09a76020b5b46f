package term

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

const (
	columnGap = 2
	// minWrapWidth keeps a wrapped column readable.
	minWrapWidth = 20
)

// Column describes a column of a Table.
type Column struct {
	Name      string
	Right     bool // aligned to the right, as for numbers
	Wrap      bool // cells may continue on further lines; they break at spaces
	OmitEmpty bool // left out if no row has a value
	Drop      int  // above 0: left out if the table is too wide, the highest number first
}

// Table is a list with a header, aligned with spaces. It never truncates a cell. To fit a Screen,
// it wraps and drops the columns that allow it; if that is not enough, each row becomes a block of
// lines.
type Table struct {
	Indent  string // precedes each line
	More    string // if set, a last line names the dropped columns, with this advice
	columns []Column
	rows    [][]Text
}

// NewTable returns an empty table.
func NewTable(columns ...Column) *Table { return &Table{columns: columns} }

// Row adds a row. A cell is a Text, or any value that fmt prints. An empty or missing cell is
// shown as a dash.
func (t *Table) Row(cells ...any) {
	row := make([]Text, len(t.columns))
	for i, cell := range cells {
		text, _ := cell.(Text)
		row[i] = text.Color.Text(Escape(fmt.Sprint(cell)))
	}
	t.rows = append(t.rows, row)
}

// Len returns the number of rows.
func (t *Table) Len() int { return len(t.rows) }

// Cells returns the header and the rows as plain text, without the columns that OmitEmpty hides.
func (t *Table) Cells() [][]string {
	cells := make([][]string, 1+len(t.rows))
	for _, i := range t.visibleColumns() {
		cells[0] = append(cells[0], t.columns[i].Name)
		for n, row := range t.rows {
			cells[n+1] = append(cells[n+1], row[i].Value)
		}
	}
	return cells
}

// visibleColumns returns the columns that OmitEmpty does not hide.
func (t *Table) visibleColumns() (shown []int) {
	for i, c := range t.columns {
		if !c.OmitEmpty || slices.ContainsFunc(t.rows, func(row []Text) bool { return row[i].Value != "" }) {
			shown = append(shown, i)
		}
	}
	return shown
}

// Print writes the table.
func (t *Table) Print(w io.Writer) error {
	var dropped []string
	// Drop one column at a time until the table fits.
	for shown := t.visibleColumns(); ; {
		if widths, ok := t.fit(shown, Columns(w)); ok {
			if err := t.printRows(w, shown, widths); err != nil || t.More == "" || dropped == nil {
				return err
			}
			return Paragraph(w, Text{}, Faint.Text("\nNot shown: "+strings.Join(dropped, ", ")+" ("+t.More+")"))
		}

		toDrop := slices.MaxFunc(shown, func(a, b int) int { return t.columns[a].Drop - t.columns[b].Drop })
		if t.columns[toDrop].Drop == 0 {
			return t.printBlocks(w)
		}
		dropped = slices.Insert(dropped, 0, strings.ToUpper(t.columns[toDrop].Name))
		shown = slices.DeleteFunc(shown, func(i int) bool { return i == toDrop })
	}
}

// fit returns the widths of the shown columns, and whether they fit the limit. 0 is no limit.
func (t *Table) fit(shown []int, limit int) (widths []int, ok bool) {
	widths = make([]int, len(shown))
	minWidths := make([]int, len(shown))
	total := len(t.Indent) + columnGap*(len(shown)-1)
	for n, i := range shown {
		widths[n] = textWidth(t.columns[i].Name)
		minWidths[n] = widths[n]
		for _, row := range t.rows {
			widths[n] = max(widths[n], textWidth(row[i].Value))
			for _, line := range wrap(row[i].Value, minWrapWidth) {
				minWidths[n] = max(minWidths[n], textWidth(line))
			}
		}
		if !t.columns[i].Wrap {
			minWidths[n] = widths[n]
		}
		total += widths[n]
	}

	// Narrow the widest column that can still wrap, one character at a time.
	for ; limit > 0 && total > limit && len(shown) > 0; total-- {
		widest := -1
		for n := range shown {
			if widths[n] > minWidths[n] && (widest < 0 || widths[n] > widths[widest]) {
				widest = n
			}
		}
		if widest < 0 {
			return nil, false
		}
		widths[widest]--
	}
	return widths, true
}

func (t *Table) printRows(w io.Writer, shown, widths []int) error {
	header := make([]Text, len(t.columns))
	for i, c := range t.columns {
		header[i] = Bold.Text(strings.ToUpper(c.Name))
	}

	var out []any
	for _, row := range slices.Concat([][]Text{header}, t.rows) {
		cells := make([][]string, len(shown))
		height := 1
		for n, i := range shown {
			cells[n] = wrap(row[i].Value, widths[n])
			height = max(height, len(cells[n]))
		}

		for line := range height {
			space := len(t.Indent) // written only before a text, so that no line ends with spaces
			for n, i := range shown {
				if line >= len(cells[n]) {
					space += widths[n] + columnGap
					continue
				}

				text := row[i].Color.Text(cells[n][line])
				if text.Value == "" {
					text = Faint.Text("-")
				}
				pad := max(widths[n]-textWidth(text.Value), 0)
				if t.columns[i].Right {
					space, pad = space+pad, 0
				}
				out = append(out, strings.Repeat(" ", space), text)
				space = pad + columnGap
			}
			out = append(out, "\n")
		}
	}
	return Fprint(w, out...)
}

func (t *Table) printBlocks(w io.Writer) error {
	width := 0
	for _, c := range t.columns {
		width = max(width, len(c.Name)+columnGap)
	}

	for n, row := range t.rows {
		if n > 0 {
			fmt.Fprintln(w)
		}
		for i, c := range t.columns {
			if row[i].Value == "" {
				continue
			}
			label := fmt.Sprintf("%s%-*s", t.Indent, width, strings.ToUpper(c.Name))
			if err := Paragraph(w, Bold.Text(label), row[i]); err != nil {
				return err
			}
		}
	}
	return nil
}
