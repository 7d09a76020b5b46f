package typed

import (
	"strings"

	"github.com/conclave-kv/conclave/internal/base/textfile"
)

// FindOdd returns the first character of a flag's value that was probably not intended. Names
// and paths may contain any kind of dash or apostrophe, so in them it reports only quotes and
// blanks around the value, and invisible characters.
func FindOdd(flag, value string) (rune, bool) {
	if !isFreeForm(flag) {
		i := strings.IndexFunc(value, textfile.IsTypographic)
		return textfile.RuneAt(value, i)
	}
	if i := strings.IndexFunc(value, textfile.IsInvisible); i >= 0 {
		return textfile.RuneAt(value, i)
	}
	for part := range strings.FieldsFuncSeq(value, func(r rune) bool { return r == ',' || r == '=' }) {
		around := func(r rune) bool {
			return textfile.IsTypographic(r) && strings.Contains(`"' `, textfile.Plain(string(r)))
		}
		if inner := strings.TrimFunc(part, around); inner != part {
			return textfile.RuneAt(part, strings.IndexFunc(part, around))
		}
	}
	return 0, false
}

// isFreeForm reports whether a flag's value is a name or a path, which users choose.
func isFreeForm(flag string) bool {
	switch flag {
	case "name", "initial-cluster", "initial-cluster-token", "log-outputs", "audit-log", "auth-token", "peer-cert-allowed-cn":
		return true
	}
	return strings.HasSuffix(flag, "-file") || strings.HasSuffix(flag, "-dir") || strings.HasSuffix(flag, "-user") || strings.HasSuffix(flag, "-password")
}
