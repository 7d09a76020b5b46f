package floorplan

import (
	"go/ast"
	"go/types"
	"slices"
	"testing"
)

func TestHeaders_hideNoStatement(t *testing.T) { report(t, badHeaders(moduleSources(t))) }

// badHeaders lists the if and switch headers outside of tests whose initial statement assigns nothing that
// the conditions use. A reader easily misses that such a statement always runs.
func badHeaders(sources []source) (bad []string) {
	for _, s := range sources {
		if s.test || s.generated() {
			continue
		}
		for n := range ast.Preorder(s.ast) {
			initial, conditions := splitHeader(n)
			used := func(target ast.Expr) bool { return mentions(conditions, target) }
			if initial != nil && !slices.ContainsFunc(assignedBy(initial), used) {
				bad = append(bad, s.line(n.Pos())+": the condition uses nothing that the statement before it assigns: "+
					"move the statement to a line of its own")
			}
		}
	}
	return bad
}

// splitHeader returns the initial statement of an if or switch, and the expressions that choose its branch.
func splitHeader(n ast.Node) (initial ast.Stmt, conditions []ast.Expr) {
	switch n := n.(type) {
	case *ast.IfStmt:
		return n.Init, []ast.Expr{n.Cond}
	case *ast.SwitchStmt:
		if n.Tag != nil {
			conditions = append(conditions, n.Tag)
		}
		for _, clause := range n.Body.List {
			conditions = append(conditions, clause.(*ast.CaseClause).List...)
		}
		return n.Init, conditions
	}
	return nil, nil
}

func assignedBy(stmt ast.Stmt) []ast.Expr {
	switch stmt := stmt.(type) {
	case *ast.AssignStmt:
		return stmt.Lhs
	case *ast.IncDecStmt:
		return []ast.Expr{stmt.X}
	}
	return nil
}

func mentions(conditions []ast.Expr, target ast.Expr) bool {
	for _, condition := range conditions {
		for n := range ast.Preorder(condition) {
			if e, ok := n.(ast.Expr); ok && types.ExprString(e) == types.ExprString(target) {
				return true
			}
		}
	}
	return false
}

func TestBadHeaders_found(t *testing.T) {
	const code = `package kv
func f() {
	if c.body = nil; c.err != nil {}
	if done {} else if stop(); busy {}
	switch n++; { case busy: use(n) }
	if v, err := get(); err == nil { use(v) }
	if c.n++; c.n > limit {}
	switch n := count(); { case busy: case n > 0: }
	switch n := count(); n {}
}`
	expect(t, badHeaders(fakeSources(t, map[string]string{"kv/a.go": code, "kv/a_test.go": code})),
		"kv/a.go:3:", "kv/a.go:4:", "kv/a.go:5:")
}
