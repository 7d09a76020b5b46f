// Package consoleproxy serves the console on a loopback port, and forwards its requests to a cluster
// with the credentials of the user who started it.
//
// Other local users and any web page can reach that port. So a browser first exchanges a single-use
// token, from the fragment of a link, for a session secret. The page keeps the secret in its origin's
// storage and sends it with each request. A cookie would not do: browsers send cookies to all ports of
// a host. Requests for another Host, or from another origin, are rejected.
//
// It must not read flags, or put a token into a log, an error or a process's arguments.
//
// Goroutines: those of an HTTP server, which Close stops, and one that waits for the browser's opener.
package consoleproxy
