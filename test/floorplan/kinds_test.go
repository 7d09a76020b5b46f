package floorplan

import (
	"fmt"
	"go/ast"
	"go/token"
	"maps"
	"slices"
	"strconv"
	"testing"
)

// kinds lists the numbers of the request types between members. Released versions depend on them, so a
// number is never changed or reused.
var kinds = map[string]uint32{
	"Confirm": 1, "ReadIndex": 2, "Claim": 3, "Forward": 4, "Level": 5, "Change": 6, "Hung": 7,
	"DefragTurn": 8, "HashKV": 9, "LeaseRenew": 10, "LeaseTTL": 11, "Connected": 12, "Backup": 13, "Join": 14, "Fingerprint": 56,
	"Values": 40, "RepairStatus": 44, "PullOpen": 45, "PullRead": 46, "Merge": 48,
	"LogStatus": 52, "LogEntries": 53, "Space": 54, "Segments": 60, "TakeBackup": 61, "Start": 64,
	"AdoptionReport": 68, "CloseOldPeers": 69, "Adopt": 70, "Locate": 72,
	"ProbeLog": 80, "ProbeState": 81, "Candidacy": 82, "AuditScan": 96, "CertificateUses": 86,

	"Append": 0x1000000, "Commit": 0x1000001, "Vote": 0x1000002, "PreVote": 0x1000003, "TimeoutNow": 0x1000004,
	"Snapshot": 0x1000005, "SnapshotChunk": 0x1000006, "SnapshotEnd": 0x1000007, "SnapshotCompare": 0x1000008,
}

func TestKinds_keepTheirNumbers(t *testing.T) { report(t, badKinds(moduleSources(t), kinds)) }

// badKinds lists the mesh.Kind constants that differ from want, are not literals, are declared twice, or are missing.
func badKinds(sources []source, want map[string]uint32) []string {
	var bad []string
	declared := map[string]string{}
	for _, s := range sources {
		if s.test {
			continue
		}

		found := kindsIn(s.ast)
		for _, name := range slices.Sorted(maps.Keys(found)) {
			position := s.line(found[name].Pos())
			if previous, ok := declared[name]; ok {
				bad = append(bad, fmt.Sprintf("%s: Kind%s is declared in %s already", position, name, previous))
			}
			declared[name] = position

			number, err := literal(found[name])
			if err != nil {
				bad = append(bad, fmt.Sprintf("%s: write the number of Kind%s out: it is the protocol between members", position, name))
			} else if wantNumber, ok := want[name]; !ok || number != wantNumber {
				bad = append(bad, fmt.Sprintf("%s: Kind%s is %d; in test/floorplan/kinds_test.go it is %d", position, name, number, wantNumber))
			}
		}
	}

	numbers := map[uint32]string{}
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if _, ok := declared[name]; !ok {
			bad = append(bad, fmt.Sprintf("nobody declares Kind%s", name))
		}
		if previous, ok := numbers[want[name]]; ok {
			bad = append(bad, fmt.Sprintf("Kind%s and Kind%s are both %d", previous, name, want[name]))
		}
		numbers[want[name]] = name
	}
	return bad
}

// kindsIn yields the constants of a file whose names are kindX or KindX and whose type is
// mesh.Kind.
func kindsIn(file *ast.File) map[string]ast.Expr {
	found := map[string]ast.Expr{}
	for _, d := range file.Decls {
		decl, ok := d.(*ast.GenDecl)
		if !ok || decl.Tok != token.CONST {
			continue
		}

		var typ ast.Expr
		for _, spec := range decl.Specs {
			spec := spec.(*ast.ValueSpec)
			if spec.Type != nil || len(spec.Values) > 0 {
				typ = spec.Type // otherwise it repeats the previous declaration
			}
			if !isMeshKind(file, typ) {
				continue
			}

			for i, name := range spec.Names {
				if name.Name == "FrameKinds" { // a bound, not a kind
					continue
				}
				var value ast.Expr = name
				if i < len(spec.Values) {
					value = spec.Values[i]
				}
				found[name.Name[len("kind"):]] = value
			}
		}
	}
	return found
}

func isMeshKind(file *ast.File, typ ast.Expr) bool {
	switch typ := typ.(type) {
	case *ast.SelectorExpr:
		return typ.Sel.Name == "Kind"
	case *ast.Ident:
		return typ.Name == "Kind" && file.Name.Name == "mesh"
	}
	return false
}

func literal(value ast.Expr) (uint32, error) {
	lit, ok := value.(*ast.BasicLit)
	if !ok {
		return 0, strconv.ErrSyntax
	}
	n, err := strconv.ParseUint(lit.Value, 0, 32)
	return uint32(n), err
}

func TestBadKinds_found(t *testing.T) {
	expect(t, badKinds(fakeSources(t, map[string]string{
		"a/a.go": "package a\n\nconst (\n\tKindOne mesh.Kind = 1 + iota\n\tKindTwo\n)\n",
		"b/b.go": "package b\n\nconst (\n\tkindThree mesh.Kind = 4\n\tkindFour mesh.Kind = 4\n\tkindSix mesh.Kind = 6\n)\n",
		"c/c.go": "package c\n\nconst kindFour mesh.Kind = 0x4\n",
	}), map[string]uint32{"One": 1, "Two": 2, "Three": 3, "Four": 4, "Five": 4}),
		"a/a.go:4: write the number of KindOne out", "a/a.go:5: write the number of KindTwo out",
		"b/b.go:6: KindSix is 6", "b/b.go:4: KindThree is 4",
		"c/c.go:3: KindFour is declared in b/b.go:5 already",
		"nobody declares KindFive", "KindFive and KindFour are both 4")
}
