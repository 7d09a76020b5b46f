package floorplan

import (
	"fmt"
	"go/ast"
	"go/token"
	"slices"
	"strconv"
	"testing"
)

func TestLogLines_haveEachKeyOnce(t *testing.T) { report(t, badLogKeys(moduleSources(t))) }

// logKeys appear in every log line. fieldMethods are the logger's methods that add a field.
var (
	logKeys      = []string{"level", "ts", "caller", "msg"}
	fieldMethods = []string{"Any", "Bool", "Dur", "Float64", "Int", "Int64", "Interface", "Str", "Stringer", "Strs", "Time", "Uint32", "Uint64"}
)

// badLogKeys finds logger calls, such as log.Info().Str("a", x).Msg("b"), that set a key twice or set
// one of logKeys. A JSON parser could pick either value.
func badLogKeys(sources []source) (violations []string) {
	for _, s := range sources {
		ast.Inspect(s.ast, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				return true
			}

			reportDuplicate := func(key string) {
				violations = append(violations, fmt.Sprintf("%s: a log line has the key %q twice; use a more specific field name", s.line(call.Pos()), key))
			}
			if key := fieldKey(call); slices.Contains(logKeys, key) && slices.Contains(fieldMethods, method(call)) {
				reportDuplicate(key)
			}

			if !slices.Contains([]string{"Msg", "Msgf", "Send"}, method(call)) {
				return true
			}
			var keys []string
			for _, key := range chainKeys(call) {
				if slices.Contains(keys, key) {
					reportDuplicate(key)
				}
				keys = append(keys, key)
			}
			return true
		})
	}
	return violations
}

// method returns the name of the called method, or "" for other calls.
func method(call *ast.CallExpr) string {
	if f, ok := call.Fun.(*ast.SelectorExpr); ok {
		return f.Sel.Name
	}
	return ""
}

// chainKeys returns the keys that the earlier calls of a chain set.
func chainKeys(last *ast.CallExpr) (keys []string) {
	for call := last; ; {
		f, ok := call.Fun.(*ast.SelectorExpr)
		if !ok {
			return keys
		}
		if call, ok = f.X.(*ast.CallExpr); !ok {
			return keys
		}
		if method(call) == "Err" {
			keys = append(keys, "error")
		} else if key := fieldKey(call); key != "" {
			keys = append(keys, key)
		}
	}
}

// fieldKey returns the key of a call like Str("key", value), or "" for other calls.
func fieldKey(call *ast.CallExpr) string {
	if len(call.Args) != 2 {
		return ""
	}
	lit, ok := call.Args[0].(*ast.BasicLit)
	if !ok || lit.Kind != token.STRING {
		return ""
	}
	key, err := strconv.Unquote(lit.Value)
	if err != nil {
		return ""
	}
	return key
}

func TestBadLogKeys_found(t *testing.T) {
	sources := fakeSources(t, map[string]string{"member/a.go": `package member
func f(log L, err error) {
	log.Info().Str("a", "x").Int("b", 1).Msg("fine")
	log.Info().Uint32("level", 3).Msg("x")
	log.Info().Err(err).Str("error", "y").Msg("x")
	event := log.Info().Str("ts", "x")
	event.Msg("x")
}`})
	expect(t, badLogKeys(sources), `"level" twice`, `"error" twice`, `"ts" twice`)
}
