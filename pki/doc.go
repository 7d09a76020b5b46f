// Package pki is the certificate authority of a cluster. It creates the CAs, issues
// certificates, renews those of the member, and supplies the TLS settings of listeners and
// dialers.
//
//   - Renewer is the PKI of a running member. It first issues itself an admission certificate.
//     When the cluster has formed, the leader creates the running CAs, and the cluster replicates
//     them with sealed private keys. From then on the Renewer uses certificates of these CAs, and
//     renews them in place.
//   - Settings are the TLS settings of a member. A Renewer implements them, and so does filetls.TLS
//     for the operator's own certificates.
//   - JoinToken lets its holder get one certificate without the secret. JoinRequest requests it, and
//     Joins answers. Joins also receives OIDC tokens, which its caller verifies.
//
// The CAs come in generations. The newest valid one signs (see pki/calendar), and
// certificates of earlier ones are valid until those
// are retired. The private keys are in the ledger, encrypted by package vault. After an eviction, the private
// keys of earlier generations count as compromised. A certificate of those stays valid only if its SHA-256 is
// in the ledger.
//
// Beside the CA, the subpackages have its adoption by a running cluster (adoption, oldclients), the dates of the
// CAs (calendar, validity), and which client certificates are in use (certuse).
//
// The package must not know raft, the state file, gRPC or the command line. It reaches the cluster through
// the Cluster interface, and reads the replicated state as a ledger.View. Package certificate implements a
// single CA and its certificates.
//
// Renewer.Run uses the goroutine of its caller until its context ends. TLS callbacks run on the
// goroutines of their connections. Joins.Serve owns one more while it delays a refusal.
package pki
