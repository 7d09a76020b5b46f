// Package vault encrypts (seals) and decrypts (opens) the private keys of a cluster's CAs.
//
//   - Secret is the cluster secret file: the trust domain, the admission CA and the seal key.
//   - HostKey is the key of one host, and RecoveryKey one that the operator keeps offline.
//   - Any key of a Keychain opens the vault, which the cluster replicates.
//
// The package must not know members or the ledger: it seals what it is given, to the keys that it is
// given.
//
// It owns no goroutines.
package vault
