// Package testissuer is an OIDC issuer on a loopback port, for tests of logins. The tests in test/login use
// real issuers.
//
// It must not know conclave. It owns the goroutines of its server, which runs until the test ends.
package testissuer
