// Package trust holds one test: all certificates, CAs and secrets of a cluster are replaced while
// clients write. Only its long form lasts until the members renew their own certificates. The package
// itself is empty, and owns no goroutine.
package trust
