// Package methods is the table of the RPC methods of the client port. A row says what a method changes, what its
// audit record names, which members serve it, and how it is admitted.
//
// A new method needs a row in table.go, and a rule in auth/rules.go, which keeps all permissions on one page.
// The tests in api/methods_test.go check the table against the protobuf registry.
//
// The package must not know the caller or the state of a member. It has no goroutines.
package methods
