package floorplan

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/base/feature"
)

// ruleFiles say how old log entries apply. No other code may depend on a feature level that is no longer served.
var ruleFiles = []string{"pki/ledger/rules.go", "raftstore/fsm/rules.go"}

// otherLevels are the packages in which a level is something else, such as the number of merges of a segment.
var otherLevels = []string{"backup/segment", "backup/shipper", "bootstrap/dnssrv"}

func TestLevels_oldOnesOnlyInRules(t *testing.T) { report(t, oldLevels(moduleSources(t))) }

// oldLevels lists the comparisons with an old feature level, and the constants that name one.
func oldLevels(sources []source) (violations []string) {
	for _, s := range sources {
		if s.test || s.generated() || slices.Contains(ruleFiles, s.name) || slices.Contains(otherLevels, s.dir()) {
			continue
		}

		for node := range ast.Preorder(s.ast) {
			if comparesOldLevel(node) || namesOldLevel(s, node) {
				violations = append(violations, fmt.Sprintf("%s: levels below %d are not served; for old log entries, add a rule to %s",
					s.line(node.Pos()), feature.OldestServed, strings.Join(ruleFiles, " or ")))
			}
		}
	}
	return violations
}

func comparesOldLevel(node ast.Node) bool {
	e, ok := node.(*ast.BinaryExpr)
	if !ok || e.Op.Precedence() != token.EQL.Precedence() {
		return false
	}
	return (mentionsLevel(e.X) && isOldLevel(e.Y)) || (mentionsLevel(e.Y) && isOldLevel(e.X))
}

func namesOldLevel(s source, node ast.Node) bool {
	spec, ok := node.(*ast.ValueSpec)
	if !ok || spec.Type != nil || spec.Names[0].Name == "FirstLevel" || !slices.ContainsFunc(spec.Values, isOldNumber) {
		return false
	}
	return mentionsLevel(spec.Names[0]) || s.dir() == "internal/base/feature"
}

func mentionsLevel(e ast.Expr) bool {
	return strings.HasSuffix(strings.TrimSuffix(strings.ToLower(types.ExprString(e)), "()"), "level")
}

func isOldLevel(e ast.Expr) bool {
	return isOldNumber(e) || strings.HasSuffix(types.ExprString(e), "FirstLevel")
}

func isOldNumber(e ast.Expr) bool {
	n, err := literal(e)
	return err == nil && n >= feature.FirstLevel && n < feature.OldestServed
}

func TestOldLevels_found(t *testing.T) {
	sources := fakeSources(t, map[string]string{
		"raftstore/fsm/rules.go":          "package fsm\nfunc f(level int) bool { return level < 5 }",
		"internal/base/feature/levels.go": "package feature\nconst FirstLevel = 1\nconst Checksums = 6",
		"member/a.go": `package member
const timesLevel = 6
var a = view.Level >= 7
var b = feature.FirstLevel < r.GetLevel()
var c = view.Level >= feature.OldestServed && r.GetLevel() != 0 && voters > 2`,
	})
	expect(t, oldLevels(sources), "levels.go:3", "a.go:2", "a.go:3", "a.go:4")
}
