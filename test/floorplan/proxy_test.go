package floorplan

import (
	"fmt"
	"go/ast"
	"slices"
	"testing"
)

// docs/reference/security.md promises that proxy variables are ignored. Go's default HTTP client and every
// gRPC client use them unless told otherwise.
func TestClients_ignoreProxyVariables(t *testing.T) { report(t, proxyUsers(moduleSources(t))) }

// loopbackOnly are the packages whose clients connect only to loopback, for which Go uses no proxy.
var loopbackOnly = map[string]bool{"cmd/conclave/internal/dev": true}

// proxyUsers lists the uses of Go's default HTTP client, and the gRPC clients in packages that
// never disable the proxy. Tests and tools are exempt.
func proxyUsers(sources []source) (bad []string) {
	clients := map[string]string{}
	direct := map[string]bool{}
	for _, s := range sources {
		if s.test || s.generated() || slices.Contains(tools, areaOf(s.dir())) {
			continue
		}

		ast.Inspect(s.ast, func(n ast.Node) bool {
			if e, ok := n.(*ast.SelectorExpr); ok {
				switch name := fmt.Sprint(e.X, ".", e.Sel); name {
				case "http.DefaultClient", "http.DefaultTransport", "http.Get", "http.Head", "http.Post", "http.PostForm":
					bad = append(bad, fmt.Sprintf("%s uses %s, which follows proxy variables: use an http.Transport of its own", s.name, name))
				case "grpc.NewClient", "clientv3.New":
					clients[s.dir()] = s.name
				case "grpc.WithNoProxy":
					direct[s.dir()] = true
				}
			}
			return true
		})
	}

	for dir, name := range clients {
		if !direct[dir] && !loopbackOnly[dir] {
			bad = append(bad, name+" creates a gRPC client that follows proxy variables: add grpc.WithNoProxy()")
		}
	}
	return bad
}

func TestProxyUsers_found(t *testing.T) {
	var sources []source
	for name, call := range map[string]string{"a/a.go": "http.Get(u)", "b/b.go": "clientv3.New(c)", "c/c.go": "grpc.NewClient(u, grpc.WithNoProxy())"} {
		s, err := parse(name, []byte("package p\nvar _, _ = "+call))
		if err != nil {
			t.Fatal(err)
		}
		sources = append(sources, s)
	}
	expect(t, proxyUsers(sources), "a/a.go uses http.Get", "b/b.go creates a gRPC client")
}
