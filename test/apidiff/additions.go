package main

import (
	"go/token"
	"go/types"
	"slices"
	"strings"
)

// additions returns a sorted list with one line for each exported name, field or method that new has and old lacks.
// A release freezes each of them. Those that are meant for users do not count.
func additions(old, new module) (lines []string) {
	released := old.exportedNames()
	for name := range new.exportedNames() {
		owner := name[:max(strings.LastIndexByte(name, '.'), 0)]
		ownerIsListed := owner != "" && !released[owner]
		if !released[name] && !ownerIsListed && !isForUsers(name) {
			lines = append(lines, name+": added")
		}
	}
	slices.Sort(lines)
	return lines
}

func isForUsers(name string) bool {
	return strings.HasPrefix(name, "embed.") || strings.HasPrefix(name, "daemon.Config.")
}

// exportedNames returns all that a program can name, in the forms "package", "package.Name" and "package.Type.Member".
func (m module) exportedNames() map[string]bool {
	names := map[string]bool{}
	for path, p := range m.packages {
		names[path] = true
		for _, name := range p.Scope().Names() {
			if !token.IsExported(name) {
				continue
			}

			names[path+"."+name] = true
			for member := range membersOf(p.Scope().Lookup(name)) {
				names[path+"."+name+"."+member] = true
			}
		}
	}
	return names
}

// membersOf returns the exported fields and methods of a type, including promoted ones. An alias has those of its type.
func membersOf(o types.Object) map[string]bool {
	members := map[string]bool{}
	if _, isType := o.(*types.TypeName); !isType {
		return members
	}

	t := types.Unalias(o.Type())
	collectFields(t, members, map[types.Type]bool{})
	if !types.IsInterface(t) {
		t = types.NewPointer(t)
	}
	for method := range types.NewMethodSet(t).Methods() {
		if method.Obj().Exported() {
			members[method.Obj().Name()] = true
		}
	}
	return members
}
