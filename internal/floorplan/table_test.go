package floorplan

// modulePath is the import path of the module's root.
const modulePath = "github.com/conclave-kv/conclave"

// floor lists our packages that every other one may import: helpers that import only each other.
var floor = []string{"internal/bolttx", "internal/copies", "internal/digest", "internal/durable", "internal/duration", "internal/conclavepb", "internal/moment", "internal/pemfile", "internal/textfile", "internal/timeline", "internal/version", "internal/wait"}

// rows is the floor plan: each package of the module, by its directory, and
// what it may import of ours besides floor. A name ending in /... stands for
// the directory and everything below it.
var rows = map[string][]string{
	// Floor 4: words on a command line become one call.
	"cmd/conclave": {
		"cmd/conclave/internal/session", "cmd/conclave/cmdline", "cmd/conclave/commands", "cmd/conclave/dev", "cmd/conclave/exit", "cmd/conclave/settings",
		"daemon", "internal/logging", "internal/term",
		"cmd/conclave/globals",
	},
	"cmd/conclave/commands": {
		"cmd/conclave/cmdline", "cmd/conclave/exit", "cmd/conclave/globals", "cmd/conclave/printing", "cmd/conclave/settings",
		"cmd/conclave/internal/auth", "cmd/conclave/internal/cert", "cmd/conclave/internal/diagnosis", "cmd/conclave/internal/keys", "cmd/conclave/internal/member", "cmd/conclave/internal/session", "cmd/conclave/internal/snapshot",
		"auth", "auth/wanted", "bootstrap/discovery", "bootstrap/dnssrv", "daemon", "internal/client", "internal/discoveryserver", "internal/logging", "internal/term", "pki/certificate", "pki/filetls",
		"internal/follow", "internal/keepalive", "internal/mirror", "internal/proxy", "internal/replication",
		"internal/consoleproxy", "internal/contexts",
	},
	"internal/follow":       {"internal/client", "internal/replication", "internal/term", "member/offline"},
	"internal/mirror":       {"internal/client", "internal/replication", "internal/term"},
	"internal/replication":  {"internal/client"},
	"internal/consoleproxy": {"internal/client", "pki/certificate", "web"},
	"internal/undo":         {"internal/backup/branch", "backup", "internal/client", "internal/restore", "internal/segment"},
	"internal/contexts":     {},
	"internal/localmember":  {"internal/config", "internal/datadir", "pki", "pki/certificate", "pki/vault"},
	"internal/proxy":        {"internal/client", "internal/keepalive", "internal/listener"},
	"internal/keepalive":    {},
	"cmd/conclave/internal/session": {
		"cmd/conclave/cmdline", "cmd/conclave/exit", "cmd/conclave/printing",
		"backup", "bootstrap/dnssrv", "internal/client", "internal/term", "pki/certificate",
		"cmd/conclave/globals", "cmd/conclave/settings", "daemon", "internal/addresses", "internal/contexts", "internal/localmember",
	},
	"internal/client": {"pki/certificate", "pki/filetls"},
	"internal/term":   {},
	"cmd/conclave/internal/keys": {
		"cmd/conclave/cmdline", "cmd/conclave/exit", "cmd/conclave/globals", "cmd/conclave/printing",
		"cmd/conclave/internal/session",
		"backup", "internal/backup/branch", "internal/client", "internal/segment", "internal/term", "internal/undo",
	},
	"cmd/conclave/internal/member": {
		"cmd/conclave/cmdline", "cmd/conclave/exit", "cmd/conclave/printing",
		"cmd/conclave/internal/cert", "cmd/conclave/internal/session",
		"bootstrap", "daemon", "internal/autopilot", "internal/client", "internal/term", "pki/certificate",
	},
	"cmd/conclave/internal/snapshot": {
		"internal/backup/branch", "internal/restore", "internal/segment", "cmd/conclave/cmdline", "cmd/conclave/exit", "cmd/conclave/printing",
		"cmd/conclave/internal/keys", "cmd/conclave/internal/session",
		"backup", "daemon", "internal/client", "internal/term", "member/offline",
	},
	"cmd/conclave/internal/auth": {
		"cmd/conclave/cmdline", "cmd/conclave/exit", "cmd/conclave/printing",
		"cmd/conclave/internal/session",
		"auth", "auth/wanted", "internal/client", "internal/term",
	},
	"cmd/conclave/internal/cert": {
		"bootstrap", "internal/datadir", "cmd/conclave/cmdline", "cmd/conclave/exit", "cmd/conclave/globals", "cmd/conclave/printing",
		"cmd/conclave/internal/session",
		"internal/client", "internal/renewal", "pki", "pki/certificate", "pki/vault", "pki/verdict", "internal/term",
		"internal/contexts", "internal/localmember",
	},
	"cmd/conclave/internal/diagnosis": {
		"cmd/conclave/cmdline", "cmd/conclave/exit", "cmd/conclave/globals", "cmd/conclave/printing", "cmd/conclave/settings",
		"cmd/conclave/internal/session",
		"audit", "daemon", "doctor", "internal/client", "internal/term",
	},
	"internal/discoveryserver": {"bootstrap/discovery", "internal/logging"},
	"internal/renewal":         {},
	"cmd/conclave/dev":         {"cmd/conclave/cmdline", "cmd/conclave/exit", "cmd/conclave/globals", "bootstrap/dnssrv", "pki", "pki/certificate", "pki/vault", "internal/client", "internal/consoleproxy", "internal/contexts", "internal/term"},
	"cmd/conclave/cmdline":     {"cmd/conclave/exit", "cmd/conclave/globals", "cmd/conclave/settings", "cmd/conclave/typed"},
	"cmd/conclave/settings":    {"cmd/conclave/exit", "cmd/conclave/globals", "cmd/conclave/typed", "daemon", "internal/logging"},
	"cmd/conclave/printing":    {"cmd/conclave/exit", "internal/term"},
	"cmd/conclave/globals":     {},
	"cmd/conclave/typed":       {},
	"cmd/conclave/exit":        {"internal/client"},

	// Beside the command line: a Go program starts members.
	"embed":              {"daemon", "internal/inprocess", "internal/logging"},
	"internal/inprocess": {"daemon"},

	// Floor 3: the process, and the doors for its clients.
	"internal/addresses":  {"bootstrap"},
	"internal/autopilot":  {},
	"internal/formation":  {},
	"daemon":              {"internal/backup/branch", "api", "audit", "auth/token", "auth/wanted", "backup", "bootstrap", "bootstrap/discovery", "bootstrap/dnssrv", "doctor", "internal/addresses", "internal/autopilot", "internal/config", "internal/datadir", "internal/examine", "internal/formation", "internal/history", "internal/host", "internal/host/join", "internal/host/start", "internal/rebuild", "internal/recovery", "internal/repairlog", "internal/restorable", "internal/restore", "internal/salvage", "internal/segment", "internal/shipper", "internal/term", "kv", "member", "pki", "pki/acme", "pki/certificate", "pki/ledger", "raftstore", "raftstore/fsm", "raftstore/mesh", "web"},
	"internal/config":     {"internal/backup/branch", "internal/addresses", "internal/autopilot", "internal/segment", "api", "audit", "auth/token", "backup", "bootstrap", "bootstrap/discovery", "bootstrap/dnssrv", "internal/logging", "member", "pki/acme", "pki/vault", "raftstore"},
	"internal/datadir":    {"internal/backup/branch", "bootstrap", "internal/config", "internal/etcdlog", "internal/host/start", "internal/restore", "member/offline", "pki", "pki/ledger", "raftstore", "raftstore/fsm", "raftstore/wal"},
	"internal/host":       {"bootstrap", "bootstrap/dnssrv", "doctor", "internal/addresses", "internal/autopilot", "internal/config", "internal/datadir", "internal/formation", "internal/host/start", "pki", "pki/acme", "pki/certificate", "pki/filetls", "pki/vault", "raftstore/fsm"},
	"internal/host/start": {"bootstrap", "internal/formation"},
	"internal/host/join":  {"bootstrap", "internal/addresses", "internal/config", "internal/datadir", "internal/formation", "internal/host", "internal/host/start", "pki", "pki/vault"},
	"internal/recovery":   {"bootstrap", "internal/config", "internal/datadir", "internal/formation", "internal/host", "internal/host/start", "member/offline", "raftstore", "raftstore/mesh"},
	"internal/salvage":    {"kv", "raftstore/mesh"},
	"internal/rebuild":    {"internal/repairlog", "kv", "internal/repair", "raftstore", "raftstore/fsm", "raftstore/mesh", "raftstore/wal"},
	"internal/examine":    {"bootstrap", "bootstrap/dnssrv", "doctor", "internal/config", "internal/datadir", "internal/formation", "internal/host", "internal/host/start", "pki", "pki/certificate", "pki/vault"},
	"api":                 {"member", "member/shares", "audit", "kv", "auth", "auth/wanted", "pki", "pki/certificate", "pki/ledger", "doctor", "internal/gateway", "internal/grpcloop", "internal/listener", "internal/lockpb", "internal/locks", "internal/relay", "internal/repeats"},
	"internal/gateway":    {"internal/lockpb"},
	"internal/listener":   {"internal/grpcloop", "internal/repeats", "internal/tcpconn"},
	"internal/locks":      {"auth", "kv", "internal/lockpb"},
	"internal/relay":      {"auth", "member"},
	"web":                 {},

	// Floor 2: one cluster member.
	"member": {
		"internal/autopilot", "member/corruption", "member/defrag", "member/lease", "member/membership", "member/offline", "member/proposal", "internal/repair", "member/shares", "internal/repairlog",
		"raftstore", "raftstore/fsm", "raftstore/mesh", "kv", "auth", "auth/token", "auth/wanted", "pki/ledger", "bootstrap/discovery/registry",
	},
	"member/corruption": {"kv", "raftstore/fsm"},
	"member/defrag":     {"raftstore/fsm"},
	"member/lease":      {"kv"},
	"member/membership": {"internal/autopilot", "raftstore", "raftstore/mesh", "raftstore/fsm"},
	"member/offline":    {"raftstore", "raftstore/fsm", "kv", "internal/etcdlog", "internal/rebuild"},
	"member/proposal":   {"member/shares", "raftstore", "raftstore/mesh", "raftstore/fsm", "kv", "auth", "internal/gather"},
	"member/shares":     {},

	// Shared by everything that repairs.
	"internal/repair":    {"internal/repairlog", "kv", "raftstore/mesh"},
	"internal/repairlog": {"internal/prom"},

	// Floor 1: the engines, which never know each other.
	"raftstore":                    {"raftstore/mesh", "raftstore/wal", "internal/gather", "internal/prom", "internal/repairlog", "internal/repeats"},
	"raftstore/mesh":               {"internal/prom", "internal/repeats", "internal/tcpconn"},
	"raftstore/wal":                {},
	"raftstore/fsm":                {"kv", "auth", "pki/ledger", "bootstrap/discovery/registry", "internal/readahead"},
	"kv":                           {"kv/compressed", "internal/readahead"},
	"kv/compressed":                {},
	"auth":                         {},
	"auth/token":                   {"auth"},
	"auth/wanted":                  {"auth", "auth/token"},
	"audit":                        {"internal/logging"},
	"backup":                       {},
	"internal/segment":             {"backup"},
	"internal/backup/branch":       {"backup", "internal/segment"},
	"internal/shipper":             {"internal/backup/branch", "backup", "internal/segment"},
	"internal/restore":             {"internal/backup/branch", "backup", "internal/segment", "kv", "member/offline", "raftstore/fsm"},
	"bootstrap":                    {},
	"bootstrap/discovery":          {"bootstrap", "bootstrap/discovery/registry"},
	"bootstrap/discovery/registry": {},
	"bootstrap/dnssrv":             {"bootstrap"},
	// The conformance suite that the tests of every Source run.
	"bootstrap/bootstraptest": {"bootstrap"},
	"pki":                     {"pki/certificate", "pki/filetls", "pki/ledger", "pki/vault", "pki/internal/wording"},
	"pki/filetls":             {"pki/certificate", "pki/internal/wording"},
	"pki/vault":               {"pki/certificate", "pki/internal/wording"},
	"pki/verdict":             {"pki/certificate", "pki/internal/wording"},
	"pki/certificate":         {"pki/internal/wording"},
	"pki/internal/wording":    {},
	// The tests of pki and the packages below it share this one.
	"pki/pkitest": {"pki/certificate", "pki/vault", "pki/verdict"},
	"pki/acme":    {"pki/certificate", "pki/filetls"},
	"pki/ledger":  {},
	"doctor":      {"bootstrap", "internal/restorable", "pki/certificate"},

	"internal/restorable": {},

	// Floor 0: helpers that know nobody.
	"internal/conclavepb": {},
	"internal/copies":     {},
	"internal/bolttx":     {},
	"internal/digest":     {},
	"internal/durable":    {},
	"internal/etcdlog":    {},
	"internal/floorplan":  {},
	"internal/gather":     {},
	"internal/history":    {},
	"internal/grpcloop":   {},
	"internal/lockpb":     {},
	"internal/logging":    {"internal/term"},
	"internal/duration":   {},
	"internal/moment":     {},
	"internal/timeline":   {},
	"internal/pemfile":    {},
	"internal/prom":       {},
	"internal/readahead":  {},
	"internal/repeats":    {},
	"internal/tcpconn":    {},
	"internal/stall":      {},
	"internal/textfile":   {},
	"internal/version":    {},
	"internal/wait":       {},

	// Beside the house: nothing of the product imports these.
	"internal/testcluster": {"daemon", "internal/inprocess", "pki", "pki/certificate", "pki/vault", "internal/logging", "internal/lockpb", "internal/testports", "internal/testwait"},
	"internal/testfuzz":    {},
	"internal/testports":   {},
	"internal/testwait":    {},
	"internal/released":    {},
	"bench/...":            {"bench/...", "test/faultdisk", "internal/grpcloop", "internal/testports"},
	"bench/stages":         {"kv", "member", "raftstore/fsm", "raftstore/wal"},
	"test/...":             {"internal/testcluster", "internal/testports", "internal/released", "internal/lockpb", "daemon", "test/..."},
	"test/faultdisk":       {},
}

// door is the way of one third-party library into the house.
type door struct {
	library  string   // import path, and everything below it
	packages []string // who may import it; nil means nobody, anyone is everybody
	reason   string
}

// anyone in a door's packages lets every package through.
const anyone = "*"

// doors lists every third-party library the module imports directly. The
// longest matching library decides.
var doors = []door{
	{"github.com/hashicorp/raft", []string{"raftstore", "raftstore/wal", "bench/stages"}, "consensus has one keeper; its log speaks of its entries"},
	{"github.com/hashicorp/go-hclog", []string{"raftstore"}, "raft's logger is bridged to zerolog in one place"},
	{"github.com/hashicorp/go-metrics", []string{"raftstore"}, "raft's metrics are bridged to Prometheus in one place"},
	{"go.etcd.io/bbolt", []string{"raftstore/fsm", "internal/bolttx", "internal/digest", "internal/salvage", "kv", "kv/compressed", "auth", "pki/ledger", "bootstrap/discovery", "bootstrap/discovery/registry"},
		"fsm owns the state file, the others their buckets in its transactions"},
	{"github.com/klauspost/compress", []string{"kv/compressed", "internal/segment"}, "values are compressed in one place, the log entries of backups in another"},
	{"github.com/miekg/dns", []string{"bootstrap/dnssrv"}, "DNS is spoken in one place"},
	{"github.com/cloudflare/cfssl", []string{"pki/certificate"}, "certificates are made in one place, where the names are decided"},
	{"github.com/youmark/pkcs8", []string{"pki/certificate"}, "locked keys are opened where keys are read"},
	{"github.com/urfave/cli/v2", []string{"cmd/conclave", "cmd/conclave/cmdline", "cmd/conclave/commands", "cmd/conclave/dev", "cmd/conclave/globals", "cmd/conclave/internal/..."}, "the command line ends in cmd"},
	{"google.golang.org/grpc", []string{"api", "internal/gateway", "internal/listener", "internal/locks", "internal/relay", "embed", "internal/grpcloop", "cmd/conclave", "cmd/conclave/cmdline", "cmd/conclave/commands", "internal/conclavepb", "internal/lockpb", "bootstrap/discovery", "bench/...", "internal/client", "cmd/conclave/internal/...", "internal/follow", "internal/proxy", "internal/replication", "internal/undo"},
		"clients come in through api; members call each other over raftstore's sessions only; discovery asks a registry through etcd's client"},
	{"google.golang.org/genproto", []string{"internal/conclavepb", "internal/lockpb"}, "messages that generated code imports"},
	{"github.com/grpc-ecosystem/grpc-gateway", []string{"internal/gateway", "internal/conclavepb", "internal/lockpb"}, "the JSON gateway carries the verified identity, so it lives beside it"},
	{"github.com/coreos/go-systemd/v22", []string{"cmd/conclave", "cmd/conclave/commands"}, "only the command line talks to the service manager"},
	{"github.com/dustin/go-humanize", []string{anyone}, "sizes are formatted one way"},
	{"github.com/coder/websocket", []string{"internal/gateway"}, "pages speak to the JSON gateway by it"},
	{"github.com/rs/zerolog", []string{anyone}, "the logger is passed in"},
	{"github.com/rs/zerolog/log", nil, "a global logger has no owner; take a zerolog.Logger as an argument"},
	{"go.etcd.io/etcd/api/v3", []string{anyone}, "etcd's messages are the shared vocabulary"},
	{"go.etcd.io/etcd/client/v3", []string{"embed", "cmd/conclave/commands", "cmd/conclave/dev", "cmd/conclave/printing", "bootstrap/discovery", "bench/...", "cmd/conclave/internal/...", "internal/client", "internal/follow", "internal/keepalive", "internal/mirror", "internal/proxy", "internal/replication", "internal/undo"},
		"the server never calls itself through a client"},
	{"go.etcd.io/etcd/client/pkg/v3", []string{"bootstrap/discovery", "bench/..."},
		"the server never calls itself through a client"},
	{"google.golang.org/protobuf", []string{anyone}, "messages are protobuf"},
	{"github.com/prometheus/client_golang", []string{"api", "internal/listener", "daemon", "member", "raftstore", "raftstore/mesh", "raftstore/wal", "pki", "internal/prom", "internal/proxy", "internal/repairlog"},
		"what is agreed on has no metrics of its own; its keepers count"},
	{"github.com/prometheus/client_model", []string{"api", "raftstore"}, "reports read what a histogram has counted"},
	{"go.yaml.in/yaml/v3", []string{"cmd/conclave/settings", "auth/wanted"},
		"configuration files end in cmd; the file of wanted users is read by members too, with the lines of its faults"},
	{"golang.org/x/sys", []string{"internal/durable", "raftstore", "raftstore/fsm", "raftstore/wal", "internal/config", "internal/examine", "bench/...", "internal/term"},
		"system calls stay where files, sockets and processes are"},
	{"github.com/golang-jwt/jwt/v5", []string{"auth/token"}, "signed tokens are proofs of identity"},
	{"golang.org/x/crypto", []string{"auth/token", "pki"}, "passwords and seals happen before the log"},
	{"golang.org/x/crypto/acme", []string{"pki/acme"}, "ACME is spoken in one place"},
	{"filippo.io/age", []string{"backup", "pki/vault"}, "backups are encrypted and opened in one place, the keys of the CAs in another"},
	{"github.com/minio/minio-go/v7", []string{"backup"}, "S3 is spoken in one place"},
	{"golang.org/x/net", []string{"internal/listener", "internal/grpcloop"}, "HTTP/2 ends at the client port"},
	{"golang.org/x/net/netutil", []string{"bootstrap/dnssrv"}, "the DNS server limits its connections"},
	{"golang.org/x/net/http/httpproxy", []string{"backup"}, "advice about proxy variables follows the rules of net/http"},
	{"golang.org/x/text/unicode/rangetable", []string{"pki"}, "the checksum of a join token must not depend on Go's version of Unicode"},
	{"go.uber.org/zap", []string{"embed", "cmd/conclave/dev", "bootstrap/discovery", "bench/...", "internal/client"}, "only etcd's client wants zap"},
}

// fenced packages decide what agreed commands mean. Every member must come to
// the same result, so they see no clock, no chance and no network, and start
// no goroutine.
var fenced = []string{"kv", "kv/compressed", "auth", "pki/ledger", "bootstrap/discovery/registry", "raftstore/fsm"}

// outside lists what the fence keeps out: the path and everything below it,
// except what inside lists.
var (
	outside = []string{"time", "math/rand", "crypto/rand", "net"}
	inside  = []string{"net/url", "net/netip"}
)

// The limits of size, in lines. longer names the exceptions, each with the
// length it has now; it may only shrink.
const (
	maxFileLines = 500
	maxFuncLines = 70
)

var longer = map[string]int{}

// pins are versions that must not move by themselves, with the reason.
var pins = map[string]struct{ version, reason string }{
	"github.com/hashicorp/raft":   {"v1.8.0", "raftstore works around this version's behaviour; read its changes first"},
	"github.com/cloudflare/cfssl": {"v1.6.5", "v1.7 wants a newer Go than go.mod names"},
}
