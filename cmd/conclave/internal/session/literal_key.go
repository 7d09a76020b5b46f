package session

import (
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"
)

// HintLiteralKey says what an answer covers if its key looks like a pattern, or like a prefix without --prefix.
func HintLiteralKey(c *cli.Context, key string) {
	var hint string
	switch prefix, _, pattern := strings.Cut(key, "*"); {
	case pattern:
		hint = fmt.Sprintf("* is not a wildcard, and matches only a literal *. For all keys that begin with %q, specify that with --prefix.", prefix)
	case strings.HasSuffix(key, "/") && !c.Bool("prefix"):
		hint = fmt.Sprintf("this covers only the key %q itself. For all keys that begin with it, add --prefix.", key)
	default:
		return
	}
	PrintMessage(c.App.ErrWriter, "Hint: ", hint)
}
