package revert

import "fmt"

const (
	// contextRunes is how much of a long line is shown on each side of a change.
	contextRunes = 30
	// minOmitted is the length of the shortest text that is worth omitting.
	minOmitted = 100
)

// Abbreviate shortens, in place, each line of a diff that is replaced by a similar one, as in minified JSON.
// It omits only text at the start and the end that both lines have.
func Abbreviate(diff []Line) {
	for i := 1; i < len(diff); i++ {
		if diff[i-1].Mark != '-' || diff[i].Mark != '+' {
			continue
		}
		a, b := []rune(diff[i-1].Text), []rune(diff[i].Text)
		head, tail := commonEnds(a, b)
		diff[i-1].Text = omitEnds(a, head, tail)
		diff[i].Text = omitEnds(b, head, tail)
	}
}

func omitEnds(line []rune, head, tail int) string {
	from := max(head-contextRunes, 0)
	to := len(line) - max(tail-contextRunes, 0)
	return omit(line[:from]) + string(line[from:to]) + omit(line[to:])
}

func omit(text []rune) string {
	if len(text) < minOmitted {
		return string(text)
	}
	return fmt.Sprintf("[... %d unchanged characters ...]", len(text))
}
