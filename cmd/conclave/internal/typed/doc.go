// Package typed recognizes mistakes in what people type and paste. [DidYouMean] finds the word
// they meant. [FindOdd] finds characters that web pages and word processors put into a flag's
// value.
//
// It must not know flags or commands; the caller passes the valid words. It owns no goroutine.
package typed
