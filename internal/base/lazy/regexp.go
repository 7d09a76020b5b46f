package lazy

import (
	"regexp"
	"sync"
)

// A Pattern returns its compiled expression. It panics if the expression is invalid.
type Pattern func() *regexp.Regexp

var declared []Pattern

// Regexp returns the Pattern of an expression. Call it only to initialize a package's variables.
func Regexp(expression string) Pattern {
	p := sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expression) })
	declared = append(declared, p)
	return p
}

// Declared returns the patterns of all packages in the program, so that a test can compile them.
func Declared() []Pattern { return declared }
