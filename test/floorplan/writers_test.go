package floorplan

import (
	"fmt"
	"go/ast"
	"slices"
	"testing"
)

// rawWriters are the files that may write to a state file without package digest, with the reason.
var rawWriters = map[string]string{
	"kv/record_writer.go": "it keeps the digests of the key bucket",
}

// A write that bypasses the digests makes an intact file look damaged at the next start.
func TestWriters_useDigests(t *testing.T) { report(t, badWriters(moduleSources(t), rawWriters)) }

// badWriters lists the calls of bbolt's write methods outside package digest. It recognizes them by name
// and number of arguments, in the files that import bbolt.
func badWriters(sources []source, allowed map[string]string) (bad []string) {
	arguments := map[string][]int{
		"Put": {2}, "Delete": {0, 1}, "CreateBucket": {1}, "CreateBucketIfNotExists": {1}, "DeleteBucket": {1}, "MoveBucket": {3},
	}

	for _, s := range sources {
		if s.test || s.dir() == "internal/storage/digest" || allowed[s.name] != "" || !slices.Contains(s.imports(), "go.etcd.io/bbolt") {
			continue
		}

		ast.Inspect(s.ast, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				return true
			}
			if sel, ok := call.Fun.(*ast.SelectorExpr); ok && slices.Contains(arguments[sel.Sel.Name], len(call.Args)) && !isRecordWriter(sel.X) {
				bad = append(bad, fmt.Sprintf("%s: %s bypasses the digests; use package digest, or a kv.RecordWriter named w", s.line(call.Pos()), sel.Sel.Name))
			}
			return true
		})
	}
	return bad
}

func isRecordWriter(x ast.Expr) bool {
	name, ok := x.(*ast.Ident)
	return ok && name.Name == "w"
}

func TestBadWriters_found(t *testing.T) {
	const head = "package a\n\nimport \"go.etcd.io/bbolt\"\n\n"
	expect(t, badWriters(fakeSources(t, map[string]string{
		"a/bad.go":     head + "func f() {\n\ttx.Bucket(n).Put(k, v)\n\tc.Delete()\n\ttx.DeleteBucket(n)\n}\n",
		"a/good.go":    head + "func g() {\n\tdigest.Put(tx, n, k, v)\n\tdigest.Delete(tx, n, k)\n\tw.Put(k, v)\n}\n",
		"a/allowed.go": head + "func h() { b.Put(k, v) }\n",
	}), map[string]string{"a/allowed.go": "a reason"}),
		"a/bad.go:6: Put bypasses", "a/bad.go:7: Delete bypasses", "a/bad.go:8: DeleteBucket bypasses")
}
