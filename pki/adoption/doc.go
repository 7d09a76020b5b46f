// Package adoption coordinates the step in which a running cluster creates its built-in CAs.
//
// The leader creates the CAs only after every member, learners included, has durably closed its old peer
// transport. So the CA keys never cross an old session, whichever member crashes. The package stores nothing:
// an interrupted run leaves a serving cluster, and is finished by running it again.
//
// It knows neither TLS nor gRPC. Its goroutines exit before the call that started them returns.
package adoption
