// Package slots shares a limited resource among clients that have not authenticated yet, and so are known
// only by their addresses. Logins with passwords and with OIDC tokens use it.
//
// It must not know what a slot is used for. It owns no goroutine.
package slots
