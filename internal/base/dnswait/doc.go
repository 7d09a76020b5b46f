// Package dnswait connects a request with the name lookup of its dial. net/http and gRPC dial in the background, so the
// lookup does not see the request's deadline, and a request that times out does not see the lookup's error.
//
// The package must not know DNS itself, and owns no goroutines.
package dnswait
