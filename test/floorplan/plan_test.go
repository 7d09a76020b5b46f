package floorplan

// modulePath is the import path of the module's root.
const modulePath = "github.com/conclave-kv/conclave"

// area is a top-level directory, or one directly below internal/, with all packages in it.
type area struct{ dir, purpose string }

// floors lists the areas from the top down. A package may import its own area and the floors below
// its own. docs/architecture.svg is drawn from this list.
var floors = [][]area{
	{{"cmd", "flags, commands and output"}, {"embed", "a cluster inside another Go program"}},
	{{"daemon", "wires, runs and stops one process"}},
	{{"host", "settings and the data directory"}, {"client", "tools that connect to a cluster"}},
	{{"api", "the client port: etcd's v3 services, and their protocols"}},
	{{"doctor", "checks and the status"}},
	{{"backup", "snapshots, shipping the log, and restoring"}},
	{{"member", "one running member, with autopilot and repair"}},
	{{"raftstore", "Raft, its log and the state machine"}},
	{{"kv", "keys, watches, leases"}, {"auth", "users, roles, OIDC"}, {"bootstrap", "finding peers, forming a cluster"}},
	{{"pki", "the CA, adoption, and the state of certificates"}},
	{{"mesh", "connections between members"}, {"audit", "the audit log"}, {"web", "the console's files"}},
	{{"internal/storage", "formats on disk"}, {"internal/health", "conditions and remedies"}, {"internal/kubernetes", "Kubernetes' stored objects"}},
	{{"internal/base", "general helpers"}, {"internal/pb", "protobuf messages"}},
}

// tools are the areas beside the floors. They may import anything, and only tests may import them.
var tools = []string{"bench", "internal/testkit", "test"}

// libraryRule names the packages that may import one third-party library.
type libraryRule struct {
	library  string   // import path, and everything below it
	packages []string // the allowed importers; nil for none, anyone for all
	reason   string
}

// anyPackage, in libraryRule.packages, allows every package to import the library.
const anyPackage = "*"

// libraryRules lists every third-party library the module imports directly. The
// longest matching library decides.
var libraryRules = []libraryRule{
	{"github.com/hashicorp/raft", []string{"raftstore", "raftstore/wal", "bench/stages"}, "raftstore wraps the library, and wal stores its entries"},
	{"github.com/hashicorp/go-hclog", []string{"raftstore"}, "raft's logger is bridged to zerolog in one place"},
	{"github.com/hashicorp/go-metrics", []string{"raftstore"}, "raft's metrics are bridged to Prometheus in one place"},
	{"go.etcd.io/bbolt", []string{"raftstore/fsm", "internal/storage/boltfile", "internal/storage/bolttx", "internal/storage/digest", "member/repair/merge", "kv", "kv/compressed", "auth", "pki/ledger", "bootstrap/discovery", "bootstrap/discovery/registry"},
		"fsm owns the state file, the others their buckets in its transactions"},
	{"github.com/klauspost/compress", []string{"kv/compressed", "backup/segment", "api"}, "one place each compresses values, backups and metrics"},
	{"github.com/google/pprof", []string{"api/profiling"}, "profiles are parsed only to subtract one from another"},
	{"github.com/miekg/dns", []string{"bootstrap/dnssrv"}, "DNS is spoken in one place"},
	{"github.com/cloudflare/cfssl", []string{"pki/certificate"}, "certificates are signed in one place, where the names are decided"},
	{"github.com/youmark/pkcs8", []string{"pki/certificate"}, "encrypted keys are decrypted where keys are read"},
	{"github.com/urfave/cli/v2", []string{"cmd/conclave", "cmd/conclave/cmdline", "cmd/conclave/commands", "cmd/conclave/internal/..."}, "only cmd parses the command line"},
	{"google.golang.org/grpc", []string{"api", "internal/base/errcode", "api/admission", "api/jsongateway", "api/listener", "api/locks", "api/outbox", "api/relay", "embed", "api/grpcserver", "cmd/conclave", "cmd/conclave/cmdline", "cmd/conclave/commands", "internal/pb/conclavepb", "internal/pb/lockpb", "bootstrap/discovery", "bench/...", "client", "cmd/conclave/internal/...", "client/follow", "client/proxy", "client/source", "client/revert", "client/renewal", "internal/testkit/testcluster", "test/testproc", "test/overload"},
		"clients come in through api; members call each other over raftstore's sessions only; discovery asks a registry through etcd's client"},
	{"google.golang.org/genproto", []string{"internal/pb/conclavepb", "internal/pb/lockpb", "internal/base/errcode"}, "messages that generated code imports, and the detail of errors"},
	{"github.com/grpc-ecosystem/grpc-gateway", []string{"api/jsongateway", "internal/pb/conclavepb", "internal/pb/lockpb"}, "the JSON gateway carries the verified identity, so it lives beside it"},
	{"github.com/coreos/go-systemd/v22", []string{"cmd/conclave", "cmd/conclave/commands"}, "only the command line talks to the service manager"},
	{"github.com/dustin/go-humanize", []string{anyPackage}, "sizes are formatted one way"},
	{"github.com/coder/websocket", []string{"api/jsongateway", "test/overload"}, "only the JSON gateway serves WebSockets"},
	{"github.com/rs/zerolog", []string{anyPackage}, "the logger is passed in"},
	{"github.com/rs/zerolog/log", nil, "a global logger has no owner; take a zerolog.Logger as an argument"},
	{"go.etcd.io/etcd/api/v3", []string{anyPackage}, "etcd's messages are the shared vocabulary"},
	{"go.etcd.io/etcd/client/v3", []string{"embed", "cmd/conclave/commands", "bootstrap/discovery", "bench/...", "cmd/conclave/internal/...", "client/...", "internal/testkit/testcluster", "test/testproc", "test/overload"},
		"the server never calls itself through a client"},
	{"go.etcd.io/etcd/client/pkg/v3", []string{"bootstrap/discovery", "bench/..."},
		"the server never calls itself through a client"},
	{"google.golang.org/protobuf", []string{anyPackage}, "messages are protobuf"},
	{"github.com/prometheus/client_golang", []string{"api", "api/listener", "backup/service", "daemon", "member", "raftstore", "mesh", "raftstore/wal", "pki", "internal/base/prom", "client/proxy", "internal/storage/repairlog", "doctor/healthmetrics"},
		"deterministic packages have no metrics; their callers count"},
	{"github.com/prometheus/client_model", []string{"api", "raftstore"}, "reports read what a histogram has counted"},
	{"go.yaml.in/yaml/v3", []string{"cmd/conclave/settings", "auth/wanted", "client/transfer", "internal/kubernetes", "test/releasecheck"},
		"cmd parses the configuration file, members the users file, import its source, and the release check its table; Kubernetes objects are shown as YAML"},
	{"golang.org/x/sys", []string{"internal/base/durable", "raftstore", "internal/storage/boltfile", "raftstore/wal", "host/access", "host/config", "host/notice", "host/probe", "bench/...", "internal/base/term", "test/slowhost"},
		"system calls stay where files, sockets and processes are"},
	{"github.com/golang-jwt/jwt/v5", []string{"auth/token", "auth/oidc", "test/testissuer"}, "signed tokens are proofs of identity"},
	{"github.com/go-jose/go-jose/v4", []string{"auth/oidc", "test/testissuer"}, "key sets are parsed where OIDC tokens are verified"},
	{"golang.org/x/crypto", []string{"auth/token", "pki"}, "hashing passwords and encrypting keys happen before the log"},
	{"golang.org/x/crypto/acme", []string{"pki/acme"}, "ACME is spoken in one place"},
	{"filippo.io/age", []string{"backup", "pki/vault"}, "backups are encrypted and opened in one place, the keys of the CAs in another"},
	{"github.com/minio/minio-go/v7", []string{"backup"}, "S3 is spoken in one place"},
	{"github.com/tdewolff/minify/v2", []string{"web"}, "only the console has scripts"},
	{"golang.org/x/net", []string{"api/listener", "api/grpcserver"}, "HTTP/2 ends at the client port"},
	{"golang.org/x/net/netutil", []string{"bootstrap/dnssrv", "pki/acme"}, "the DNS and ACME ports limit their connections"},
	{"golang.org/x/net/http/httpproxy", []string{"backup"}, "advice about proxy variables follows the rules of net/http"},
	{"golang.org/x/text/encoding", []string{"internal/base/textfile"}, "bytes become text in one place"},
	{"golang.org/x/text/transform", []string{"internal/base/textfile"}, "bytes become text in one place"},
	{"golang.org/x/text/unicode/norm", []string{"cmd/conclave/internal/keys"}, "a diff quotes lines that differ only in their Unicode normalization"},
	{"golang.org/x/text/unicode/rangetable", []string{"pki"}, "the checksum of a join token must not depend on Go's version of Unicode"},
	{"go.uber.org/zap", []string{"embed", "cmd/conclave/internal/dev", "bootstrap/discovery", "bench/...", "client", "internal/testkit/testcluster", "test/testproc", "test/overload"}, "only etcd's client wants zap"},
}

// deterministicPackages packages apply committed entries. Every member must get the same result, so they use no
// clock, randomness, network or goroutine.
var deterministicPackages = []string{"kv", "kv/compressed", "auth", "pki/ledger", "bootstrap/discovery/registry", "raftstore/fsm"}

// nondeterministicImports lists the packages that fenced packages must not import, including their subpackages. inside
// lists the exceptions.
var (
	nondeterministicImports = []string{"time", "math/rand", "crypto/rand", "net"}
	allowedImports          = []string{"net/url", "net/netip"}
)

// The limits of size, in lines without blank lines and comments. Tests count only toward the first.
const (
	maxFileLines = 500
	maxFuncLines = 70
)

// pins lists the dependencies that must not be upgraded without review, with the reason.
var pins = map[string]struct{ version, reason string }{
	"github.com/hashicorp/raft":   {"v1.8.0", "raftstore works around this version's behaviour; read its changes first"},
	"github.com/cloudflare/cfssl": {"v1.6.5", "v1.7 wants a newer Go than go.mod names"},
}
