package floorplan

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestImports_followFloorPlan(t *testing.T) { report(t, badImports(moduleSources(t))) }

func TestImports_followLibraryRules(t *testing.T) { report(t, badLibraryImports(moduleSources(t))) }

// areaOf returns the area that a package directory belongs to.
func areaOf(dir string) string {
	parts := strings.Split(dir, "/")
	if parts[0] == "internal" && len(parts) > 1 {
		return "internal/" + parts[1]
	}
	return parts[0]
}

// floorOf returns the index of an area in floors, or -1.
func floorOf(dir string) int {
	return slices.IndexFunc(floors, func(floor []area) bool {
		return slices.ContainsFunc(floor, func(a area) bool { return a.dir == dir })
	})
}

// badImports lists the files outside every area, and the imports of product code that violate the layering.
func badImports(sources []source) (bad []string) {
	for _, s := range sources {
		from := areaOf(s.dir())
		if slices.Contains(tools, from) {
			continue
		}
		if floorOf(from) < 0 {
			bad = append(bad, fmt.Sprintf("%s is in no area: move it to the one that fits (docs/ARCHITECTURE.md)", s.name))
			continue
		}

		for _, path := range s.imports() {
			dir, ours := strings.CutPrefix(path, modulePath+"/")
			if !ours || s.test {
				continue
			}

			to := areaOf(dir)
			switch {
			case isUnder("internal", from) && !isUnder("internal", to):
				bad = append(bad, fmt.Sprintf("%s imports %s, but internal holds only leaves: move the package to the folder of its feature", s.name, dir))
			case to != from && floorOf(to) <= floorOf(from):
				bad = append(bad, fmt.Sprintf("%s imports %s, which is not on a floor below %s: "+
					"declare the interface that it needs, and let daemon pass the implementation", s.name, dir, from))
			}
		}
	}
	return bad
}

// badLibraryImports lists the third-party imports that the libraryRules table does not allow.
func badLibraryImports(sources []source) []string {
	var bad []string
	for _, s := range sources {
		if s.test {
			continue
		}

		for _, path := range s.imports() {
			if !strings.Contains(strings.Split(path, "/")[0], ".") || isUnder(modulePath, path) {
				continue // the standard library, or ours
			}

			d, ok := libraryRuleFor(path)
			switch {
			case !ok:
				bad = append(bad, fmt.Sprintf("%s imports %s, which has no door: do without it, or name the one package "+
					"that may import it in libraryRules (test/floorplan/plan_test.go)", s.name, path))
			case !anyCovers(d.packages, s.dir()):
				bad = append(bad, fmt.Sprintf("%s imports %s: %s; its door is %s", s.name, path, d.reason, allowedImporters(d)))
			}
		}
	}
	return bad
}

// libraryRuleFor returns the entry of libraryRules whose library is the longest prefix of path.
func libraryRuleFor(path string) (libraryRule, bool) {
	var best libraryRule
	for _, d := range libraryRules {
		if isUnder(d.library, path) && len(d.library) > len(best.library) {
			best = d
		}
	}
	return best, best.library != ""
}

func allowedImporters(d libraryRule) string {
	if len(d.packages) == 0 {
		return "closed"
	}
	return strings.Join(d.packages, ", ")
}

func TestPlan_namesExistingPackages(t *testing.T) {
	names := slices.Concat(deterministicPackages, tools)
	for _, a := range slices.Concat(floors...) {
		names = append(names, a.dir+"/...")
	}
	for _, d := range libraryRules {
		names = append(names, d.packages...)
	}
	for _, name := range names {
		if !slices.ContainsFunc(moduleSources(t), func(s source) bool { return anyCovers([]string{name}, s.dir()) || areaOf(s.dir()) == name }) {
			t.Errorf("plan_test.go names %s, which does not exist", name)
		}
	}
}

func TestBadImports_found(t *testing.T) {
	importing := func(dir string) string { return `package p; import _ "` + modulePath + "/" + dir + `"` }
	expect(t, badImports(fakeSources(t, map[string]string{
		"bench/a.go":              importing("internal/testkit"),
		"internal/storage/x/a.go": importing("kv"),
		"internal/util/a.go":      "package util",
		"kv/beside.go":            importing("auth"),
		"kv/beside_test.go":       importing("auth"),
		"kv/down.go":              importing("internal/base/version"),
		"member/repair/own.go":    importing("member/offline"),
		"member/repair/up.go":     importing("backup"),
		"member/tool.go":          importing("internal/testkit/testcluster"),
	})), "internal/storage/x/a.go imports kv, but internal holds only leaves", "internal/util/a.go is in no area", "kv/beside.go imports auth",
		"member/repair/up.go imports backup", "member/tool.go imports internal/testkit/testcluster")
}

func TestBadLibraryImports_found(t *testing.T) {
	expect(t, badLibraryImports(fakeSources(t, map[string]string{
		"api/a.go":              `package api; import (_ "google.golang.org/grpc/codes"; _ "strings")`,
		"bench/internal/x/a.go": `package x; import _ "google.golang.org/grpc"`,
		"kv/a.go":               `package kv; import _ "google.golang.org/grpc/codes"`,
		"kv/a_test.go":          `package kv; import _ "google.golang.org/grpc/codes"`,
		"kv/b.go":               `package kv; import _ "go.etcd.io/etcd/client/v3"`,
		"kv/c.go":               `package kv; import _ "go.etcd.io/etcd/api/v3/mvccpb"`,
		"member/a.go":           `package member; import (_ "github.com/rs/zerolog"; _ "github.com/hashicorp/raft")`,
		"raftstore/a.go":        `package raftstore; import (_ "github.com/hashicorp/raft"; _ "github.com/hashicorp/go-hclog")`,
		"web/a.go":              `package web; import (_ "github.com/rs/zerolog/log"; _ "example.com/left-pad")`,
	})),
		"kv/a.go imports google.golang.org/grpc/codes", "kv/b.go imports go.etcd.io/etcd/client/v3",
		"member/a.go imports github.com/hashicorp/raft", "its door is closed", "example.com/left-pad, which has no door")
}
