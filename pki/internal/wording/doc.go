// Package wording formats what the messages of pki and its subpackages share: errors that wrap a sentinel but
// have their own text, durations, dates, lists, and untrusted names.
//
// It must not know certificates. It owns no goroutines.
package wording
