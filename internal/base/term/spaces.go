package term

import (
	"fmt"
	"regexp"
	"strings"
)

// unseenSpaces matches the spaces at the ends of a text, several in a row, and the kinds that look like the usual one.
var unseenSpaces = regexp.MustCompile(`^ +| +$| {2,}|[^\P{Zs} ]`)

// ShowSpaces writes the spaces of a name or key that a reader would miss as the escapes of their bytes, such as \x20.
// It is for sentences and tables that do not quote the name.
func ShowSpaces(name string) string {
	return unseenSpaces.ReplaceAllStringFunc(name, func(spaces string) string {
		var escaped strings.Builder
		for _, b := range []byte(spaces) {
			fmt.Fprintf(&escaped, `\x%02x`, b)
		}
		return escaped.String()
	})
}

// JoinNames returns a list of names for a sentence or a table, each as ShowSpaces writes it.
func JoinNames(names []string) string {
	shown := make([]string, len(names))
	for i, name := range names {
		shown[i] = ShowSpaces(name)
	}
	return strings.Join(shown, ", ")
}
