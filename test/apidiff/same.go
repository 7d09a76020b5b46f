package main

import (
	"go/types"
	"strings"
)

// same reports whether code that was written for the old type accepts the new one.
// Types without a name are compared by their parts.
func (c *comparison) same(old, new types.Type) bool {
	old, new = types.Unalias(old), types.Unalias(new)

	switch old := old.(type) {
	case *types.Named:
		return c.sameNamed(old, new)
	case *types.Basic:
		new, ok := new.(*types.Basic)
		return ok && old.Kind() == new.Kind()
	case *types.Pointer:
		new, ok := new.(*types.Pointer)
		return ok && c.same(old.Elem(), new.Elem())
	case *types.Slice:
		new, ok := new.(*types.Slice)
		return ok && c.same(old.Elem(), new.Elem())
	case *types.Array:
		new, ok := new.(*types.Array)
		return ok && old.Len() == new.Len() && c.same(old.Elem(), new.Elem())
	case *types.Map:
		new, ok := new.(*types.Map)
		return ok && c.same(old.Key(), new.Key()) && c.same(old.Elem(), new.Elem())
	case *types.Chan:
		new, ok := new.(*types.Chan)
		return ok && old.Dir() == new.Dir() && c.same(old.Elem(), new.Elem())
	case *types.Signature:
		new, ok := new.(*types.Signature)
		return ok && old.Variadic() == new.Variadic() && c.sameParameters(old.TypeParams(), new.TypeParams()) &&
			c.sameTuple(old.Params(), new.Params()) && c.sameTuple(old.Results(), new.Results())
	case *types.Struct:
		new, ok := new.(*types.Struct)
		return ok && c.sameStruct(old, new)
	case *types.Interface:
		new, ok := new.(*types.Interface)
		return ok && c.sameInterface(old, new)
	case *types.TypeParam:
		new, ok := new.(*types.TypeParam)
		return ok && old.Index() == new.Index()
	case *types.Union:
		new, ok := new.(*types.Union)
		return ok && c.sameUnion(old, new)
	}
	return false
}

// sameNamed finds the type that the old name now refers to. A type that users cannot name is paired with
// the first new type found in its position, and compared with that.
func (c *comparison) sameNamed(old *types.Named, new types.Type) bool {
	var arguments *types.TypeList
	origin := new
	if n, ok := new.(*types.Named); ok {
		arguments = n.TypeArgs()
		origin = n.Origin()
	}
	if !c.sameArguments(old.TypeArgs(), arguments) {
		return false
	}

	old = old.Origin()
	o := old.Obj()
	if o.Pkg() == nil || !inModule(o.Pkg().Path(), c.old.path) {
		n, ok := origin.(*types.Named)
		return ok && o.Name() == n.Obj().Name() && path(o) == path(n.Obj())
	}

	pkg := c.old.relativePath(o.Pkg().Path())
	if o.Exported() && c.old.packages[pkg] != nil {
		today := c.new.lookup(pkg, o.Name())
		return today != nil && types.Identical(types.Unalias(today.Type()), origin)
	}

	if paired := c.unnamed[old]; paired != nil {
		return types.Identical(paired, origin)
	}
	c.unnamed[old] = origin
	c.compareDefinitions(c.old.name(o), old, origin)
	return true
}

func path(o types.Object) string {
	if o.Pkg() == nil {
		return ""
	}
	return o.Pkg().Path()
}

func inModule(path, module string) bool {
	return path == module || strings.HasPrefix(path, module+"/")
}

func (c *comparison) sameArguments(old, new *types.TypeList) bool {
	if old.Len() != new.Len() {
		return false
	}
	for i := range old.Len() {
		if !c.same(old.At(i), new.At(i)) {
			return false
		}
	}
	return true
}

func (c *comparison) sameParameters(old, new *types.TypeParamList) bool {
	if old.Len() != new.Len() {
		return false
	}
	for i := range old.Len() {
		if !c.same(old.At(i).Constraint(), new.At(i).Constraint()) {
			return false
		}
	}
	return true
}

func (c *comparison) sameTuple(old, new *types.Tuple) bool {
	if old.Len() != new.Len() {
		return false
	}
	for i := range old.Len() {
		if !c.same(old.At(i).Type(), new.At(i).Type()) {
			return false
		}
	}
	return true
}

func (c *comparison) sameStruct(old, new *types.Struct) bool {
	if old.NumFields() != new.NumFields() {
		return false
	}
	for i := range old.NumFields() {
		o, n := old.Field(i), new.Field(i)
		if o.Name() != n.Name() || o.Embedded() != n.Embedded() || old.Tag(i) != new.Tag(i) || !c.same(o.Type(), n.Type()) {
			return false
		}
	}
	return true
}

func (c *comparison) sameInterface(old, new *types.Interface) bool {
	if old.NumMethods() != new.NumMethods() || old.IsComparable() != new.IsComparable() || old.NumEmbeddeds() != new.NumEmbeddeds() {
		return false
	}
	for i := range old.NumMethods() { // sorted by name
		o, n := old.Method(i), new.Method(i)
		if o.Name() != n.Name() || !c.same(o.Type(), n.Type()) {
			return false
		}
	}
	for i := range old.NumEmbeddeds() {
		if !c.same(old.EmbeddedType(i), new.EmbeddedType(i)) {
			return false
		}
	}
	return true
}

func (c *comparison) sameUnion(old, new *types.Union) bool {
	if old.Len() != new.Len() {
		return false
	}
	for i := range old.Len() {
		if old.Term(i).Tilde() != new.Term(i).Tilde() || !c.same(old.Term(i).Type(), new.Term(i).Type()) {
			return false
		}
	}
	return true
}
