package cluster_test

import (
	"net/http"

	"github.com/conclave-kv/conclave/auth"
)

// The users of TestRights_everyMethodAndRoute. Each is named after its only right, and has no permission on keys.
const (
	noRight    = "none"
	issueRight = "issue"
)

var (
	everyHolder = append([]string{noRight, issueRight}, auth.Rights...)
	operators   = []string{auth.Operate}
	auditors    = []string{auth.Audit}
)

// A rightsRow is a request, and the users other than root who may make it.
type rightsRow struct {
	method  string
	request string // in JSON; empty means {}. SELF is the member's ID, and LEASE the lease of the secret key.
	allowed []string
	// invalid says that the request fails after it has been authorized.
	invalid bool
}

// Requests about the key secret/a, and about the name secret.
const (
	onSecretKey    = `{"key": "c2VjcmV0L2E="}`
	onSecretName   = `{"name": "c2VjcmV0"}`
	onSecretLeader = `{"leader": {"name": "c2VjcmV0", "key": "c2VjcmV0L2E=", "rev": 2}}`
)

// rightsTable has every gRPC method. A row also applies to the method's routes in the JSON gateway.
var rightsTable = []rightsRow{
	{method: "KV/Range", request: onSecretKey},
	{method: "KV/RangeStream", request: onSecretKey},
	{method: "KV/Put", request: onSecretKey},
	{method: "KV/DeleteRange", request: onSecretKey},
	{method: "KV/Txn", request: `{"compare": [` + onSecretKey + `]}`},
	{method: "KV/Compact", request: `{"revision": 2}`},
	{method: "Watch/Watch", request: `{"create_request": ` + onSecretKey + `}`},

	{method: "Lease/LeaseGrant", request: `{"TTL": 60}`, allowed: everyHolder},
	{method: "Lease/LeaseRevoke", request: `{"ID": LEASE}`},
	{method: "Lease/LeaseKeepAlive", request: `{"ID": LEASE}`},
	{method: "Lease/LeaseTimeToLive", request: `{"ID": LEASE}`, allowed: everyHolder},
	{method: "Lease/LeaseTimeToLive", request: `{"ID": LEASE, "keys": true}`},
	{method: "Lease/LeaseLeases"},

	{method: "Lock/Lock", request: onSecretName},
	{method: "Lock/Unlock", request: onSecretKey},
	{method: "Election/Campaign", request: onSecretName},
	{method: "Election/Leader", request: onSecretName},
	{method: "Election/Observe", request: onSecretName},
	{method: "Election/Proclaim", request: onSecretLeader},
	{method: "Election/Resign", request: onSecretLeader},

	{method: "Cluster/MemberList", allowed: everyHolder},
	{method: "Cluster/MemberAdd", request: `{"peerURLs": ["https://127.0.0.1:1"]}`},
	{method: "Cluster/MemberRemove"},
	{method: "Cluster/MemberUpdate", request: `{"peerURLs": ["https://127.0.0.1:1"]}`},
	{method: "Cluster/MemberPromote"},
	{method: "Membership/Readmit"},
	{method: "Membership/Resize"},
	{method: "Membership/AcceptCopy"},

	{method: "Maintenance/Status", allowed: everyHolder},
	{method: "Maintenance/Alarm", request: `{"action": "GET"}`, allowed: everyHolder},
	{method: "Maintenance/Alarm", request: `{"action": "DEACTIVATE", "alarm": "NOSPACE"}`, allowed: operators},
	{method: "Maintenance/Alarm", request: `{"action": "DEACTIVATE", "alarm": "CORRUPT"}`},
	{method: "Maintenance/Alarm", request: `{"action": "ACTIVATE", "alarm": "NOSPACE"}`},
	{method: "Maintenance/Alarm", request: `{"action": "ACTIVATE", "alarm": "CORRUPT"}`},
	{method: "Maintenance/Defragment", allowed: operators},
	{method: "Maintenance/MoveLeader", request: `{"targetID": "SELF"}`, allowed: operators},
	{method: "Maintenance/Snapshot", allowed: []string{auth.Backup}},
	{method: "Maintenance/Hash"},
	{method: "Maintenance/HashKV"},
	{method: "Maintenance/Downgrade"},
	{method: "Backups/Take", allowed: []string{auth.Backup, auth.Operate}},
	{method: "Upgrade/Status", allowed: everyHolder},
	{method: "Upgrade/Finish"},

	{method: "Auth/AuthStatus", allowed: everyHolder},
	{method: "Auth/Authenticate", request: `{"name": "unknown"}`, allowed: everyHolder, invalid: true},
	{method: "Auth/AuthEnable"},
	{method: "Auth/AuthDisable"},
	{method: "Auth/UserList", allowed: auditors},
	{method: "Auth/UserGet", request: `{"name": "app"}`, allowed: auditors},
	{method: "Auth/UserAdd"},
	{method: "Auth/UserDelete"},
	{method: "Auth/UserChangePassword"},
	{method: "Auth/UserGrantRole"},
	{method: "Auth/UserRevokeRole"},
	{method: "Auth/RoleList", allowed: auditors},
	{method: "Auth/RoleGet", request: `{"role": "app"}`, allowed: auditors},
	{method: "Auth/RoleAdd"},
	{method: "Auth/RoleDelete"},
	{method: "Auth/RoleGrantPermission"},
	{method: "Auth/RoleRevokePermission"},

	{method: "Access/Check", allowed: everyHolder},
	{method: "Access/List", allowed: auditors},
	{method: "Access/Explain", allowed: auditors},
	{method: "Access/Watches"},
	{method: "Access/Preview"},
	{method: "Access/Apply"},
	{method: "Access/Apply", request: `{"dry_run": true}`},
	{method: "Access/EmptyPasswords"},
	{method: "Access/GrantRight"},
	{method: "Access/RevokeRight"},

	// These requests lack a CSR. The right to issue covers all names, but no user who has other rights.
	{method: "PKI/Issue", request: `{"profile": "client", "cn": "none"}`, allowed: []string{issueRight}, invalid: true},
	{method: "PKI/Issue", request: `{"profile": "client", "cn": "renew"}`, allowed: []string{auth.Renew}, invalid: true},
	{method: "PKI/Issue", request: `{"profile": "client", "cn": "operate"}`},
	{method: "PKI/Issue", request: `{"profile": "client", "cn": "audit"}`},
	{method: "PKI/Issue", request: `{"profile": "client", "cn": "root"}`},
	{method: "PKI/List", allowed: auditors},
	{method: "PKI/Revoke"},
	{method: "PKI/RevocationList", allowed: everyHolder},
	{method: "PKI/Verify", allowed: everyHolder, invalid: true},
	{method: "PKI/ListJoinTokens", allowed: auditors},
	{method: "PKI/CreateJoinToken"},
	{method: "PKI/RevokeJoinToken"},
	{method: "PKI/ListLoginRules", allowed: auditors},
	{method: "PKI/SetLoginRule"},
	{method: "PKI/RemoveLoginRule"},
	{method: "PKI/ExplainLogin"},
	{method: "PKI/Trust"},
	{method: "PKI/RotateCA"},
	{method: "PKI/RetireCA"},
	{method: "PKI/RotateSecret"},
	{method: "PKI/ForgetSecret"},
	{method: "PKI/SetRecoveryKey"},
	{method: "PKI/Evict"},
	{method: "Adoption/Status"},
	{method: "Adoption/Adopt"},

	{method: "Shares/ListLimits", allowed: auditors},
	{method: "Shares/Usage", allowed: operators},
	{method: "Shares/SetLimit"},
	{method: "Shares/RemoveLimit"},

	{method: "Audit/Records", allowed: auditors},
	{method: "Audit/Search", allowed: auditors},
	{method: "Audit/Anchors", allowed: auditors},

	{method: "Debug/Raft", allowed: everyHolder},
	{method: "Debug/Watches", request: `{"all": true}`, allowed: operators},
	{method: "Overview/Show", allowed: everyHolder},
	{method: "Timeline/Lookup", request: `{"revisions": [2]}`, allowed: everyHolder},
	{method: "Health/Check", allowed: everyHolder},
	{method: "Health/List", allowed: everyHolder},
	{method: "Health/Watch", allowed: everyHolder},

	{method: "Relay/Serve"},
	{method: "Follow/Status"},
	{method: "Follow/Step"},
	{method: "Follow/Keys"},
}

// plainRoutes has the other HTTP routes of the client port, with the status of a GET. No right affects them.
var plainRoutes = map[string]int{
	"/health":       http.StatusOK,
	"/livez":        http.StatusOK,
	"/livez/":       http.StatusOK,
	"/readyz":       http.StatusOK,
	"/readyz/":      http.StatusOK,
	"/metrics":      http.StatusOK,
	"/version":      http.StatusOK,
	"/debug/vars":   http.StatusOK,
	"/debug/pprof/": http.StatusOK,
	"/console/":     http.StatusOK,
	"/v3/":          http.StatusNotFound,
	"/v2/":          http.StatusNotFound,
	"/new":          http.StatusNotFound,
}
