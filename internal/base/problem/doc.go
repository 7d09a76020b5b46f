// Package problem describes what has gone wrong as data: a code for programs, a message for people,
// and remedies whose commands can be printed on lines of their own.
//
// It must not know how a problem is sent or printed. It owns no goroutine.
package problem
