// Package joinwire carries the join protocol, by which a caller without a certificate obtains one: a TLS
// connection with one request and one response, each after its length in four bytes, big-endian.
//
// It must not know what the messages mean or whom to trust, and owns no goroutine.
package joinwire
