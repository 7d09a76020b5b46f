// Package cluster tests whole clusters. The package itself is empty.
//
// # Subjects
//
// A file's name begins with its subject:
//
//	audit         the audit log
//	auth          users, roles, tokens and certificate identities
//	backup        scheduled backups
//	bootstrap     forming a cluster: discovery, DNS, the initial state, etcd's tutorials
//	certificates  issuing, renewal, revocation and CA changes
//	clients       Patroni, and client keep-alive pings
//	console       the web console's routes
//	deploy        packages, systemd units and the commands in the docs
//	disk          disks that fail, hang, fill up or lose unsynced writes
//	doctor        conclave doctor
//	faults        killed members, network partitions, and slow links and syncs
//	gateway       the JSON gateway and WebSockets
//	kube          the contract with kube-apiserver
//	kv            ranges, transactions and hashes
//	lease         leases
//	limits        memory, size and rate limits, and abusive clients
//	locks         locks and elections
//	logins        certificates for OIDC tokens
//	membership    adding, removing, replacing and readmitting members
//	migration     moving from etcd: follow, relay and takeover
//	monitoring    metrics, alerts, the dashboard and logs
//	proxy         the gateway and grpc-proxy commands
//	recovery      disaster recovery
//	replica       read replicas
//	replication   sending the database to a member that lags
//	restart       restarts with an intact, lost or copied data directory
//	security      listeners, file modes, secrets and etcd's security advisories
//	snapshot      saving and restoring snapshots
//	startup       what a member reports when it cannot start
//	storage       the data directory, corruption and defragmentation
//	tls           TLS on client and peer ports
//	upgrade       upgrades from released versions, and rollbacks
//	watch         watches
//
// # Harnesses
//
// The harness files have the shared helpers. Tests without a build tag run members in the test
// process, with internal/testkit/testcluster, and need only Go. Most of them run in fake time.
// Tests with the tag interop run processes of conclave and of other projects, with test/testproc;
// `make interop` runs them. A test written for a `system` runs on either, and on etcd, which shows
// that it expects the right behavior.
//
// Without the tag, data directories are in /dev/shm if it has room and TMPDIR is not set.
//
// The interop tests need the Debian packages in .ci/packages, and etcd, etcdctl and etcdutl
// (`make interop-programs`). Those with Root in their name need root, because they create network
// namespaces or mount test/external/faultfs. CONCLAVE_BINARY names a binary to test instead of a new build.
// They must know the product only by its command line and its client port.
//
// testdata/tutorials has shell scripts that form clusters as tutorials about etcd do, with the
// tutorials' addresses and paths, but with conclave in place of etcd.
//
// The package owns no goroutine. Each test removes its goroutines, processes, namespaces and files.
package cluster
