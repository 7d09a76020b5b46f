// Package client opens etcd clients from [Options], and explains why a connection fails.
//
// etcd's client retries until a call times out, and then reports only the timeout. A [Monitor]
// observes dialing and handshakes, so that such a call returns an [UnreachableError] with the
// cause and a hint. The package also tells clusters apart ([Identity]), and forwards messages
// without decoding them ([RawMessage]).
//
// Its subpackages are the tools that reach a cluster only through its client port, such as follow,
// mirror, proxy and revert, and the saved connection settings (contexts).
//
// It must not read flags or choose exit codes, although its hints name the global flags.
//
// Goroutines: HealthyEndpoint and CheckOneCluster start one for each endpoint. Both bound them
// by a timeout.
package client
