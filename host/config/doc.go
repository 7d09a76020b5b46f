// Package config defines the configuration of a member: its defaults, its validation and the
// settings derived from it. Validation errors name the flag, and come before anything is written.
//
// Package daemon exports Config, URLs, TLSFiles and ACME as aliases, so their exported methods are
// public API. What only conclave needs is therefore a function, not a method.
//
// The package must not know how flags are parsed, and owns no goroutine.
package config
