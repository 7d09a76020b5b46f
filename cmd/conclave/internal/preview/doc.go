// Package preview gives the commands that change access their --dry-run and their warnings. It obtains the findings
// of package effect and prints them. It knows no command, and owns no goroutine.
package preview
