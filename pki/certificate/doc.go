// Package certificate signs, reads, stores and describes certificates.
//
//   - Authority is one CA. The CA, and never the CSR, decides the names, dates and uses of a certificate.
//   - Request says what to issue. Profile is a certificate's purpose, and Name its holder.
//   - CADir is a directory with the operator's own CA. Output names the files of one certificate.
//   - Explain turns an error of a TLS handshake into one that says what to do.
//
// The package must not know members, the cluster's state or connections: a CA is a certificate
// and a key here, wherever they come from. cfssl is the signing engine, and no other package
// sees it.
//
// It owns no goroutines.
package certificate
