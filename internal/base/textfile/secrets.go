package textfile

import (
	"bytes"
	"slices"
	"strings"
)

// Secrets returns the values that a file with one secret may stand for, without duplicates. The
// caller tries them in order. The first is the exact content without its final line ends, because
// any byte may be part of a secret. The others undo, step by step, what an editor may have done.
func Secrets(data []byte) []string {
	text := Unchecked(data)
	return distinct(append([]string{string(bytes.TrimRight(data, "\r\n"))}, variants(strings.Trim(text, "\n"))...))
}

// SecretLines is Secrets for a file with one secret on each line. The exact lines come first, with
// those that only look empty last among them. A byte-order mark declares the file to be text, so then its
// decoded lines precede them. count is the number of secrets, 0 for an empty file.
func SecretLines(data []byte) (values []string, count int) {
	var blank []string
	for line := range bytes.Lines(data) {
		exact := string(bytes.TrimRight(line, "\r\n"))
		switch {
		case exact == "":
		case strings.TrimFunc(withoutUTF16.Replace(exact), isBlank) == "":
			blank = append(blank, exact)
		default:
			values = append(values, exact)
		}
	}

	count = max(len(values), min(len(blank), 1))
	values = slices.Concat(markedLines(data), values, blank)
	for line := range strings.SplitSeq(Unchecked(data), "\n") {
		values = append(values, variants(line)...)
	}
	return distinct(values), count
}

// markedLines returns the lines that do not look empty, if the file is valid text with a byte-order mark.
func markedLines(data []byte) []string {
	hasMark := utf16Of(data) != nil || bytes.HasPrefix(data, []byte(byteOrderMark))
	text, err := Text(data)
	if !hasMark || err != nil {
		return nil
	}
	return slices.DeleteFunc(strings.Split(text, "\n"), func(line string) bool { return strings.TrimFunc(line, isBlank) == "" })
}

// withoutUTF16 removes what UTF-16 adds to an empty line.
var withoutUTF16 = strings.NewReplacer("\xff\xfe", "", "\xfe\xff", "", "\x00", "")

// variants returns text unchanged, then trimmed, and then also with pasted characters replaced.
func variants(text string) []string {
	trimmed := strings.TrimFunc(text, isBlank)
	return []string{text, trimmed, Plain(trimmed)}
}

// distinct removes duplicates and empty strings, and keeps the order.
func distinct(values []string) []string {
	seen := map[string]bool{"": true}
	return slices.DeleteFunc(values, func(v string) bool {
		repeated := seen[v]
		seen[v] = true
		return repeated
	})
}
