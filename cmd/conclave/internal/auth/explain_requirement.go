package auth

import (
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/keys"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// A requirement says what a user needs to run a command. The zero value requires the root role.
type requirement struct {
	// anyone says that any user may run the command. Some do not connect to a cluster.
	anyone bool

	// keys reads the arguments of a command on keys, and access is what it needs on them.
	keys   selector
	access authpb.Permission_Type
	// With the flag alsoReadsWith, the command reads the keys too. With onlyReadsWith, it does not write them.
	alsoReadsWith, onlyReadsWith string

	// right is the right that the command needs.
	right string
	// certificate returns the one that the command requests. A right to issue it is enough, too.
	certificate func(user string) *conclavepb.IssueRequest

	// delegated are the rights that each allow the command in place of the root role, within the limit of caveat.
	delegated []string
	caveat    string

	// condition describes the access, if the command line does not determine it.
	condition string
	// owns reports whether the argument names something that the user may see without the root role.
	owns func(r userRoles, user, name string) bool
	// keysInRequest says that a denied request shows which keys the command needs.
	keysInRequest bool
	// askInstead replaces the condition in auth explain, if another question has an answer.
	askInstead string
}

// requirements has a row for each command, or group of commands, that is not only for administrators.
var requirements = map[string]requirement{
	"get":      {access: authpb.READ, keys: keys.Selection.Range},
	"watch":    {access: authpb.READ, keys: orFromKey(keys.Selection.Watch)},
	"history":  {access: authpb.READ, keys: orFromKey(keys.Selection.KeyOrPrefix)},
	"tree":     {access: authpb.READ, keys: withPrefix(keys.Selection.Tree)},
	"export":   {access: authpb.READ, keys: withPrefix(keys.Selection.Transfer)},
	"put":      {access: authpb.WRITE, keys: orRange(keys.Selection.Put)},
	"del":      {access: authpb.WRITE, keys: keys.Selection.Range, alsoReadsWith: "in-parts"},
	"edit":     {access: authpb.READWRITE, keys: orRange(keys.Selection.Edit)},
	"revert":   {access: authpb.READWRITE, keys: orFromKey(keys.Selection.KeyOrPrefix)},
	"import":   {access: authpb.READWRITE, keys: withPrefix(keys.Selection.Transfer)},
	"lock":     {access: authpb.READWRITE, keys: withPrefix(queuePrefix)},
	"elect":    {access: authpb.READWRITE, keys: withPrefix(queuePrefix), onlyReadsWith: "listen"},
	"register": {access: authpb.READWRITE, keys: orRange(firstKey)},

	"snapshot save": {right: auth.Backup},
	"cert renew":    {right: auth.Renew, certificate: ownCertificate},

	"alarm disarm":  {delegated: []string{auth.Operate}, caveat: " (only for NOSPACE)"},
	"debug watches": {delegated: []string{auth.Operate}},
	"defrag":        {delegated: []string{auth.Operate}},
	"move-leader":   {delegated: []string{auth.Operate}},
	"snapshot take": {delegated: []string{auth.Backup, auth.Operate}},
	"top":           {delegated: []string{auth.Operate}},

	"audit search":    {delegated: []string{auth.Audit}},
	"audit verify":    {delegated: []string{auth.Audit}},
	"auth export":     {delegated: []string{auth.Audit}},
	"auth who-can":    {delegated: []string{auth.Audit}},
	"cert list":       {delegated: []string{auth.Audit}},
	"join-token list": {delegated: []string{auth.Audit}},
	"limits list":     {delegated: []string{auth.Audit}},
	"login-rule list": {delegated: []string{auth.Audit}},
	"role list":       {delegated: []string{auth.Audit}},
	"user list":       {delegated: []string{auth.Audit}},

	"user get":     {delegated: []string{auth.Audit}, condition: "the root role or the right audit, except for the caller's own user", owns: isOwnUser},
	"role get":     {delegated: []string{auth.Audit}, condition: "the root role or the right audit, except for the caller's own roles", owns: isOwnRole},
	"auth explain": {condition: "the root role or the right audit, except for the caller's own user"},

	"txn":              {condition: "permission for each key in its comparisons and in both branches", keysInRequest: true},
	"lease revoke":     {condition: "write permission on all keys of the lease"},
	"lease keep-alive": {condition: "write permission on all keys of the lease"},
	"lease timetolive": {condition: "read permission on all keys of the lease, if --keys is set"},
	"lease list":       {condition: "read permission on all keys that have a lease"},
	"make-mirror":      {condition: "read permission on the prefix in the source, and read and write permission in the destination"},
	"check perf":       {condition: "read and write permission on its --prefix"},
	"check datascale":  {condition: "read and write permission on its --prefix"},
	"cert issue": {
		condition:  "a right to issue the certificate",
		askInstead: "the result depends on the certificate: ask about issue client NAME or issue server HOST",
	},

	"alarm list":         {anyone: true},
	"auth status":        {anyone: true},
	"cert ca import":     {anyone: true},
	"cert ca init":       {anyone: true},
	"cert crl":           {anyone: true},
	"cert request":       {anyone: true},
	"cert show":          {anyone: true},
	"cert verify":        {anyone: true},
	"check probe":        {anyone: true},
	"check rollout":      {anyone: true},
	"cluster-secret new": {anyone: true},
	"completion":         {anyone: true},
	"console":            {anyone: true},
	"context":            {anyone: true},
	"debug raft":         {anyone: true},
	"dev":                {anyone: true},
	"discovery":          {anyone: true},
	"dns":                {anyone: true},
	"doctor":             {anyone: true},
	"endpoint health":    {anyone: true},
	"endpoint status":    {anyone: true},
	"gateway":            {anyone: true},
	"grpc-proxy":         {anyone: true},
	"host-key":           {anyone: true},
	"lease grant":        {anyone: true},
	"member list":        {anyone: true},
	"recover":            {anyone: true},
	"reset":              {anyone: true},
	"restore":            {anyone: true},
	"snapshot":           {anyone: true},
	"status":             {anyone: true},
	"upgrade status":     {anyone: true},
	"version":            {anyone: true},
}

// requirementOf returns the row of the command with this path, or else that of its group.
func requirementOf(path []string) requirement {
	if r, ok := requirements[strings.Join(path, " ")]; ok {
		return r
	}
	return requirements[path[0]]
}

// rootOrRight describes who may run an administrative command.
func (r requirement) rootOrRight() string {
	if len(r.delegated) == 0 {
		return "the root role"
	}
	return "the root role or the right " + strings.Join(r.delegated, " or ") + r.caveat
}

func ownCertificate(user string) *conclavepb.IssueRequest {
	return &conclavepb.IssueRequest{Profile: "client", Cn: user}
}

func isOwnUser(_ userRoles, user, name string) bool { return name == user }

func isOwnRole(r userRoles, _, name string) bool {
	_, own := r[name]
	return own
}
