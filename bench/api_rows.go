package main

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// apiRow is one row of bench api. Every system gets the same number of requests.
type apiRow struct {
	name, description string
	rpcs              string // the methods of etcd's API that it measures, separated by spaces
	clients           int    // one client is at the leader, and more are spread over the members
	requests          int    // of all clients together; 0: the row measures an idle cluster
	follower          bool   // the first client is at a follower
	large             bool   // values have largeValue bytes
	writes            bool   // the members may defer work
	user              string // of the clients; empty: none
	needs             fixture
	setup             action // of each client, before its requests; not part of the latency; may be nil
	request           action
}

type action = func(*caller, context.Context) error

// idleRow is always measured, because its cost is subtracted from that of the rows with requests.
const idleRow = "idle"

var (
	someLeases = fixture{leases: 100, ttl: hourTTL}
	withAuth   = fixture{auth: true}
)

// apiRows are in the order in which they run. Those that read the history precede the compaction, and
// those that read all keys precede the writes.
var apiRows = []apiRow{
	{name: idleRow, description: "no requests"},

	{name: "hashkv", description: "hash of the history", rpcs: "HashKV", clients: 1, requests: 4, request: (*caller).hashKV},
	{name: "hash", description: "hash of the database", rpcs: "Hash", clients: 1, requests: 4, request: (*caller).hash},
	{name: "snapshot", description: "download", rpcs: "Snapshot", clients: 1, requests: 2, request: (*caller).snapshot},
	{name: "watch-history", description: "all events since the compaction", rpcs: "Watch", clients: 1, requests: 1, request: (*caller).replay},
	{name: "compact", description: "one of two versions of each key", rpcs: "Compact", clients: 1, requests: 1, writes: true, request: (*caller).compact},
	{name: "defragment", description: "the leader", rpcs: "Defragment", clients: 1, requests: 1, writes: true, request: (*caller).defragment},

	{name: "get-1", description: "linearizable", rpcs: "Range", clients: 1, requests: 300, request: loadAction(opGet)},
	{name: "get-follower-1", description: "at a follower", clients: 1, requests: 300, follower: true, request: loadAction(opGet)},
	{name: "get-64", description: "linearizable", clients: 64, requests: 2500, request: loadAction(opGet)},
	{name: "get-serializable-1", description: "serializable", clients: 1, requests: 500, request: loadAction(opGetSerial)},
	{name: "get-serializable-64", description: "serializable", clients: 64, requests: 2500, request: loadAction(opGetSerial)},
	{name: "get-large-1", description: "100 KiB", clients: 1, requests: 150, request: get(largeKey)},
	{name: "get-large-16", description: "100 KiB", clients: 16, requests: 500, request: get(largeKey)},
	{name: "range-page", description: "the first 500 keys", clients: 1, requests: 30, request: get(keyPrefix, clientv3.WithPrefix(), clientv3.WithLimit(listPage))},
	{name: "range-all", description: "all keys", clients: 1, requests: 3, request: loadAction(opRange)},
	{name: "range-keys", description: "all keys, without values", clients: 1, requests: 4, request: get(keyPrefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())},
	{name: "range-count", description: "the number of keys", clients: 1, requests: 50, request: get(keyPrefix, clientv3.WithPrefix(), clientv3.WithCountOnly())},
	{name: "range-stream", description: "all keys", rpcs: "RangeStream", clients: 1, requests: 3, request: loadAction(opStream)},
	{name: "watch-create", description: "create and cancel", clients: 1, requests: 300, setup: openWatches(1), request: (*caller).createWatch},
	{name: "watch-progress", description: "request progress", clients: 1, requests: 500, setup: openWatches(1), request: (*caller).progress},
	{name: "member-list", description: "linearizable", rpcs: "MemberList", clients: 1, requests: 300, request: (*caller).memberList},
	{name: "status", description: "of one member", rpcs: "Status", clients: 1, requests: 300, request: (*caller).status},
	{name: "health", description: "GET /health", clients: 1, requests: 200, request: overHTTP("/health", "")},
	{name: "metrics", description: "GET /metrics, with gzip", clients: 1, requests: 30, request: overHTTP("/metrics", "")},
	{name: "json-get", description: "JSON gateway", clients: 1, requests: 200, request: overHTTP("/v3/kv/range", `{"key":"`+jsonKey+`"}`)},

	{name: "alarm-list", description: "no alarms", rpcs: "Alarm", clients: 1, requests: 150, writes: true, request: (*caller).alarms},
	{name: "json-put", description: "JSON gateway", clients: 1, requests: 150, writes: true, request: overHTTP("/v3/kv/put", `{"key":"`+jsonKey+`","value":"dg=="}`)},
	{name: "put-1", description: "small values", rpcs: "Put", clients: 1, requests: 200, writes: true, request: loadAction(opPut)},
	{name: "put-follower-1", description: "at a follower", clients: 1, requests: 200, follower: true, writes: true, request: loadAction(opPut)},
	{name: "put-64", description: "small values", clients: 64, requests: 1500, writes: true, request: loadAction(opPut)},
	{name: "put-large-1", description: "100 KiB", clients: 1, requests: 60, large: true, writes: true, request: loadAction(opPut)},
	{name: "put-large-16", description: "100 KiB", clients: 16, requests: 128, large: true, writes: true, request: loadAction(opPut)},
	{name: "txn-64", description: "compare and put", rpcs: "Txn", clients: 64, requests: 1500, writes: true, request: (*caller).update},
	{name: "txn-bulk", description: "100 puts", clients: 1, requests: 50, writes: true, request: (*caller).putMany},
	{name: "delete-1", description: "one key", rpcs: "DeleteRange", clients: 1, requests: 200, writes: true, request: deleteKeys(0, 1)},
	{name: "delete-range", description: "100 keys", clients: 1, requests: 90, writes: true, request: deleteKeys(1000, 100)},
	{name: "watch-1", description: "put until its event", clients: 1, requests: 150, writes: true, setup: openWatches(1), request: (*caller).notify},
	{name: "watch-100", description: "put until 100 watches have its event", clients: 1, requests: 60, writes: true, setup: openWatches(100), request: (*caller).notify},
	{name: "lease-grant", description: "grant, put and revoke", rpcs: "LeaseGrant LeaseRevoke", clients: 1, requests: 80, writes: true, request: (*caller).session},
	{name: "keepalive-1", description: "renew without pause", rpcs: "LeaseKeepAlive", clients: 1, requests: 100, writes: true, setup: (*caller).grant, request: loadAction(opKeepAlive)},
	{name: "keepalive-64", description: "renew without pause", clients: 64, requests: 3000, writes: true, setup: (*caller).grant, request: loadAction(opKeepAlive)},
	{name: "lock-8", description: "lock and unlock one name", rpcs: "Lock Unlock", clients: 8, requests: 80, writes: true, setup: (*caller).grant, request: (*caller).lock},
	{name: "election", description: "campaign, proclaim, look up, observe and resign", rpcs: "Campaign Proclaim Leader Observe Resign", clients: 1, requests: 40, writes: true, setup: (*caller).grant, request: (*caller).elect},

	{name: "auth-get-1", description: "as a user", clients: 1, requests: 300, user: plainUser, needs: withAuth, request: loadAction(opGet)},
	{name: "auth-list", description: "status, users and roles", rpcs: "AuthStatus UserList UserGet RoleList RoleGet", clients: 1, requests: 30, writes: true, user: rootUser, needs: withAuth, request: (*caller).listAuth},
	{name: "auth-login", description: "the same user again", rpcs: "Authenticate", clients: 1, requests: 4, writes: true, user: plainUser, needs: withAuth, request: (*caller).login},
	{name: "auth-put-64", description: "as a user", clients: 64, requests: 1500, writes: true, user: plainUser, needs: withAuth, request: loadAction(opPut)},

	{name: "lease-ttl", description: "remaining time and keys", rpcs: "LeaseTimeToLive", clients: 1, requests: 300, needs: someLeases, request: (*caller).timeToLive},
	{name: "lease-list", description: "100 leases", rpcs: "LeaseLeases", clients: 1, requests: 300, needs: someLeases, request: (*caller).listLeases},
	{name: "idle-lease", description: "one lease of an hour", needs: fixture{leases: 1, ttl: hourTTL}},
	{name: "idle-renewals", description: "30 of etcd's clients each keep a lease of 10 s alive", needs: fixture{leases: 30, ttl: 10, keepAlive: true}},
}

// unmeasuredRPCs lists the methods of etcd's API that no row measures, each with the reason.
var unmeasuredRPCs = []struct{ rpcs, reason string }{
	{"MemberAdd MemberRemove MemberUpdate MemberPromote", "membership rarely changes, and `bench report` measures a new member"},
	{"MoveLeader Downgrade", "an operator calls them once per maintenance"},
	{
		"AuthEnable AuthDisable UserAdd UserDelete UserChangePassword UserGrantRole UserRevokeRole RoleAdd RoleDelete RoleGrantPermission RoleRevokePermission",
		"an administrator calls them once per change of access",
	},
}
