package revert

import "slices"

// A Line is one line of a diff.
type Line struct {
	Mark byte // '-', '+', ' ' for context, or Omitted
	Text string
}

// Omitted marks the place of unchanged lines that a diff leaves out.
const Omitted = '.'

const (
	contextLines = 2
	// maxCells bounds time and memory. Beyond it, the part that differs is replaced as a whole.
	maxCells = 1 << 22
)

// Diff returns the lines that differ between a and b, with their context.
func Diff(a, b []string) []Line {
	head, tail := commonEnds(a, b)
	all := slices.Concat(marked(' ', a[:head]), edits(a[head:len(a)-tail], b[head:len(b)-tail]), marked(' ', a[len(a)-tail:]))

	// Keep the changes and their context, and collapse each other run of lines into one Omitted mark.
	var out []Line
	for i, line := range all {
		near := all[max(0, i-contextLines):min(len(all), i+contextLines+1)]
		if slices.ContainsFunc(near, func(l Line) bool { return l.Mark != ' ' }) {
			out = append(out, line)
		} else if len(out) == 0 || out[len(out)-1].Mark != Omitted {
			out = append(out, Line{Mark: Omitted})
		}
	}
	return out
}

// commonEnds returns how many elements a and b share at their start and, apart from those, at their end.
func commonEnds[T comparable](a, b []T) (head, tail int) {
	for head < min(len(a), len(b)) && a[head] == b[head] {
		head++
	}
	for head+tail < min(len(a), len(b)) && a[len(a)-1-tail] == b[len(b)-1-tail] {
		tail++
	}
	return head, tail
}

func marked(mark byte, texts []string) (lines []Line) {
	for _, text := range texts {
		lines = append(lines, Line{mark, text})
	}
	return lines
}

// edits turns a into b, and keeps a longest common subsequence.
func edits(a, b []string) (lines []Line) {
	i, j := 0, 0
	if width := len(b) + 1; len(a) < maxCells/width {
		// common[i*width+j] is the length of the longest common subsequence of a[i:] and b[j:].
		common := make([]int32, (len(a)+1)*width) // the extra row and column are for empty suffixes
		for i := len(a) - 1; i >= 0; i-- {
			for j := len(b) - 1; j >= 0; j-- {
				cell := i*width + j
				if a[i] == b[j] {
					common[cell] = common[cell+width+1] + 1
				} else {
					common[cell] = max(common[cell+width], common[cell+1])
				}
			}
		}

		// Walk the table from the start, and at each difference take the edit that keeps more common lines.
		for i < len(a) && j < len(b) {
			switch cell := i*width + j; {
			case a[i] == b[j]:
				lines = append(lines, Line{' ', a[i]})
				i++
				j++
			case common[cell+width] >= common[cell+1]:
				lines = append(lines, Line{'-', a[i]})
				i++
			default:
				lines = append(lines, Line{'+', b[j]})
				j++
			}
		}
	}

	return slices.Concat(lines, marked('-', a[i:]), marked('+', b[j:]))
}
