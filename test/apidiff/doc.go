// Command apidiff reports changes of exported names that break a program written
// against a released version. It also reports names that were added since the newest
// release outside embed and daemon.Config, because each release freezes them.
//
//	apidiff [-accepted DIR]
//
// It extracts each release of internal/testkit/released from the history of the repository in
// the current directory, compiles it and the work tree, and compares their packages by
// the compiler's export data. Commands and what is below internal/ do not count,
// because nobody else can import them.
//
// golang.org/x/exp/apidiff does the same for one package at a time. There a type
// that moved to another package and left an alias counts as another type, in
// every signature that mentions it. Here an old type is the type that its old name
// means today, in all packages together, so that only true breaks are left.
//
// DIR/VERSION.txt lists the accepted differences, each with its reason. One that
// does not occur any more is an error as well, so that the list stays true.
//
// It owns no goroutine.
package main
