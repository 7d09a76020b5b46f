// Package consoleproxy serves the console on a loopback port, and forwards its requests to a cluster
// with the credentials of the user who started it.
//
// Other local users and any web page can reach that port. So a browser first exchanges a single-use
// token, from the fragment of a link, for a session secret. The page keeps the secret in its origin's
// storage and sends it with each request. A cookie would not do: browsers send cookies to all ports of
// a host. Requests for another Host, or from another origin, are rejected.
//
// The proxy also runs the page's reverts, with the code of conclave revert and as the user who is signed in at the
// page. A page names only a prefix and a revision. It gets a preview, whose plan only the same user can apply, once.
// The run then continues without the page, and only that user can see it.
//
// It must not read flags, or put a token into a log, an error or a process's arguments.
//
// Goroutines: those of an HTTP server, which Close stops; one for each running revert, which Close interrupts and
// waits for; and one that waits for the browser's opener.
package consoleproxy
