package main

import (
	"fmt"
	"go/constant"
	"go/token"
	"go/types"
	"maps"
	"slices"
	"strings"
)

// A module holds the importable packages, by their paths relative to the module.
type module struct {
	path     string
	packages map[string]*types.Package
}

// relativePath returns a package's path relative to the module. Paths in other modules are unchanged.
func (m module) relativePath(path string) string {
	return strings.TrimPrefix(strings.TrimPrefix(path, m.path), "/")
}

// name returns an object's package and name, as differences show them.
func (m module) name(o types.Object) string { return m.relativePath(o.Pkg().Path()) + "." + o.Name() }

// lookup returns the object of that package and name, or nil.
func (m module) lookup(pkg, name string) types.Object {
	if p := m.packages[pkg]; p != nil {
		return p.Scope().Lookup(name)
	}
	return nil
}

// A comparison collects the changes that break users of the old module.
type comparison struct {
	old, new module
	// unnamed maps old types to new ones, for types that appear in the API but that users cannot name
	// because they are unexported or internal.
	unnamed map[*types.Named]types.Type
	found   map[string]bool
}

// differences returns a sorted list with one line for each breaking change.
func differences(old, new module) []string {
	c := &comparison{old: old, new: new, unnamed: map[*types.Named]types.Type{}, found: map[string]bool{}}
	for path, p := range old.packages {
		if new.packages[path] == nil {
			c.found[path+": package removed"] = true
			continue
		}
		for _, name := range p.Scope().Names() {
			if token.IsExported(name) {
				c.compareObjects(p.Scope().Lookup(name), new.lookup(path, name))
			}
		}
	}
	return slices.Sorted(maps.Keys(c.found))
}

func (c *comparison) add(name, format string, args ...any) {
	c.found[name+": "+fmt.Sprintf(format, args...)] = true
}

// compareObjects compares the old and new declarations of an exported name.
func (c *comparison) compareObjects(old, new types.Object) {
	name := c.old.name(old)
	if new == nil {
		c.add(name, "removed")
		return
	}

	oldKind, newKind := kind(old), kind(new)
	if oldKind != newKind && !(oldKind == "func" && newKind == "var") {
		c.add(name, "was a %s, is a %s", oldKind, newKind)
		return
	}
	if t, ok := old.(*types.TypeName); ok && !t.IsAlias() {
		c.compareDefinitions(name, t.Type().(*types.Named), new.Type())
		return
	}

	c.compareTypes(name, old.Type(), new.Type())
	if was, ok := old.(*types.Const); ok {
		c.compareValues(name, was.Val(), new.(*types.Const).Val())
	}
}

// newestLevel is the one constant that is meant to rise from release to release.
const newestLevel = "raftstore/fsm.NewestLevel"

// compareValues records a difference if the value of a constant has changed.
func (c *comparison) compareValues(name string, was, is constant.Value) {
	if name == newestLevel && constant.Compare(was, token.LSS, is) {
		return
	}
	if !constant.Compare(was, token.EQL, is) {
		c.add(name, "was %s, is %s", was, is)
	}
}

func kind(o types.Object) string {
	switch o.(type) {
	case *types.Const:
		return "const"
	case *types.Var:
		return "var"
	case *types.Func:
		return "func"
	}
	return "type"
}

// compareTypes records a difference if the two types are incompatible.
func (c *comparison) compareTypes(name string, old, new types.Type) {
	if !c.same(old, new) {
		c.add(name, "was %s, is %s", c.old.typeString(old), c.new.typeString(new))
	}
}

// typeString formats a type with package paths. It omits most parameter names, which are not part of the type.
func (m module) typeString(t types.Type) string {
	t = types.Unalias(t)
	if s, ok := t.(*types.Signature); ok && s.TypeParams().Len() == 0 {
		t = types.NewSignatureType(nil, nil, nil, stripNames(s.Params()), stripNames(s.Results()), s.Variadic())
	}
	return types.TypeString(t, func(p *types.Package) string { return m.relativePath(p.Path()) })
}

func stripNames(vars *types.Tuple) *types.Tuple {
	var out []*types.Var
	for v := range vars.Variables() {
		out = append(out, types.NewParam(token.NoPos, v.Pkg(), "", v.Type()))
	}
	return types.NewTuple(out...)
}

// compareDefinitions compares the definition of a type: its fields, methods, and what else
// can be done with its values.
func (c *comparison) compareDefinitions(name string, old *types.Named, new types.Type) {
	var parameters *types.TypeParamList
	if n, ok := types.Unalias(new).(*types.Named); ok {
		parameters = n.TypeParams()
	}
	if !c.sameParameters(old.TypeParams(), parameters) {
		c.add(name, "has other type parameters")
		return
	}

	was, is := old.Underlying(), new.Underlying()
	switch was := was.(type) {
	case *types.Struct:
		if _, ok := is.(*types.Struct); !ok {
			c.add(name, "was a struct, is %s", c.new.typeString(is))
			return
		}
		c.compareFields(name, old, new)
	case *types.Interface:
		is, ok := is.(*types.Interface)
		if !ok {
			c.add(name, "was an interface, is %s", c.new.typeString(new.Underlying()))
			return
		}
		c.checkAddedMethods(name, was, is)
	default:
		c.compareTypes(name, was, is)
	}

	if types.Comparable(old) && !types.Comparable(new) {
		c.add(name, "was comparable")
	}
	c.compareMethods(name, old, new)
}

// compareFields compares the exported fields, with those of embedded structs.
func (c *comparison) compareFields(name string, old *types.Named, new types.Type) {
	names := map[string]bool{}
	collectFields(old, names, map[types.Type]bool{})
	for field := range names {
		o, was, _ := types.LookupFieldOrMethod(old, true, nil, field)
		if _, ok := o.(*types.Var); !ok {
			continue // ambiguous, or hidden by a method: it could not be used
		}
		n, is, _ := types.LookupFieldOrMethod(new, true, nil, field)
		if _, ok := n.(*types.Var); !ok {
			c.add(name+"."+field, "removed")
			continue
		}
		if len(was) == 1 && len(is) > 1 {
			c.add(name+"."+field, "is in an embedded struct, where literals do not reach it")
		}
		c.compareTypes(name+"."+field, o.Type(), n.Type())
	}
}

func collectFields(t types.Type, names map[string]bool, seen map[types.Type]bool) {
	if p, ok := t.Underlying().(*types.Pointer); ok {
		t = p.Elem()
	}
	s, ok := t.Underlying().(*types.Struct)
	if !ok || seen[t] {
		return
	}
	seen[t] = true
	for f := range s.Fields() {
		if f.Exported() {
			names[f.Name()] = true
		}
		if f.Embedded() {
			collectFields(f.Type(), names, seen)
		}
	}
}

// checkAddedMethods reports methods added to an interface, which break users' implementations. An
// interface that already had an unexported method has no such implementations.
func (c *comparison) checkAddedMethods(name string, old, new *types.Interface) {
	was := map[string]bool{}
	for m := range old.Methods() {
		if !m.Exported() {
			return
		}
		was[m.Name()] = true
	}
	for m := range new.Methods() {
		if !was[m.Name()] {
			c.add(name+"."+m.Name(), "added to an interface")
		}
	}
}

// compareMethods compares the exported methods that values and pointers have.
func (c *comparison) compareMethods(name string, old *types.Named, new types.Type) {
	oldValue, newValue := types.NewMethodSet(old), types.NewMethodSet(new)
	oldAll, newAll := oldValue, newValue
	if !types.IsInterface(old) {
		oldAll, newAll = types.NewMethodSet(types.NewPointer(old)), types.NewMethodSet(types.NewPointer(new))
	}

	for m := range oldAll.Methods() {
		method := m.Obj().Name()
		if !m.Obj().Exported() {
			continue
		}

		is := newAll.Lookup(nil, method)
		if is == nil {
			c.add(name+"."+method, "removed")
			continue
		}
		c.compareTypes(name+"."+method, m.Type(), is.Type())
		if oldValue.Lookup(nil, method) != nil && newValue.Lookup(nil, method) == nil {
			c.add(name+"."+method, "needs a pointer")
		}
	}
}
