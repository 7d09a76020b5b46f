// Package embed runs a conclave member or cluster inside a Go program or test. It is the
// counterpart of etcd's package embed.
//
// [Start] returns when every member serves clients. By default the members listen on free ports of
// 127.0.0.1 without TLS, so every user of the host can reach them. The examples show how to use TLS
// or Unix sockets instead. Any number of clusters can run in one process.
//
// A [Cluster] owns the goroutines of its members and its client. [Cluster.Close] stops them.
//
// # Settings
//
// [Config.Configure] receives the settings of each member as a [daemon.Config]. Most of its fields
// are named after the flags of the server. These are the common ones:
//
//   - ListenClientURLs, ListenPeerURLs: http, https, unix or unixs URLs from [daemon.MustParseURLs].
//     Port 0 selects a free port.
//   - ClientTLS, PeerTLS: your own certificates, as [daemon.TLSFiles].
//   - ClusterSecretFile: enables the built-in CA. It requires https URLs, and clients then need a
//     certificate from "conclave cert issue". A new cluster begins with authentication enabled, and
//     with the user root, who logs in by certificate. For a test, your own certificates are simpler.
//     Unlike a server, an embedded cluster forms with a secret of any age.
//   - RootPassword: gives root a password in a new cluster, and enables authentication there.
//   - FirstState: a file with the users of a new cluster, and with its authentication setting.
//   - QuotaBackendBytes, MaxRequestBytes, MaxTxnOps: limits of the database and of requests.
//   - LogLevel: the lowest level that [Config.Log] receives.
//   - EnablePprof: serves /debug/pprof/ on the client URLs.
//
// All fields are documented at [github.com/conclave-kv/conclave/host/config.Config], of
// which daemon.Config is an alias:
//
//	go doc github.com/conclave-kv/conclave/host/config.Config
//	go doc github.com/conclave-kv/conclave/host/config.TLSFiles
//
// # Temporary clusters
//
// Without [Config.Dir], the members keep their data, host keys and host records in new directories,
// which Close deletes. They use a copy of an existing HostKeyFile, and do not create a missing one.
// If WalDir is set, the Raft log is in a new directory on that disk.
//
// Close deletes nothing else. An AuditLog and the backups in BackupTo remain for the program to read.
// A member is not temporary if Configure moves its DataDir elsewhere.
//
// # Effects on the program
//
// The package does not read flags, environment variables or configuration files, and installs no
// signal handlers. It registers nothing on [net/http.DefaultServeMux], but two of its dependencies do:
// Prometheus's client imports [expvar], which registers /debug/vars, and gRPC registers
// /debug/requests and /debug/events unless the build tag grpcnotrace is set.
package embed
