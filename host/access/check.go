package access

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/health"
)

// denied is the code of the errors of Check.
const denied problem.Code = "file-permission-denied"

// The permissions, as in a file's mode.
const (
	read   fs.FileMode = 4
	write  fs.FileMode = 2
	search fs.FileMode = 1
)

// A requirement is a file or directory that a start opens. The start creates a missing one that it writes to.
type requirement struct {
	flag, path string
	perm       fs.FileMode
	tree       string // the member's own directory that contains it, or ""
}

// Check returns a problem.Problem for the first file that the user could not open at a start with these settings, except for logs.
// If that depends on groups that only the service may have, the error is a warning of package health.
func (u User) Check(c config.Config) error {
	return u.check(slices.Concat(dataRequirements(c), credentialRequirements(c)))
}

// CheckAuditLog is Check for the file of the audit log.
func (u User) CheckAuditLog(path string) error {
	return u.check([]requirement{{flag: "audit-log", path: path, perm: read | write}})
}

// CheckLog is Check for one of LogFiles.
func (u User) CheckLog(path string) error {
	return u.check([]requirement{{flag: "log-outputs", path: path, perm: write}})
}

// CheckBackupDir is Check for the directory of --backup-to.
func (u User) CheckBackupDir(path string) error {
	return u.check([]requirement{{flag: "backup-to", path: path, perm: read | write | search}})
}

// LogFiles returns the files of --log-outputs that are the same for every process.
func LogFiles(c config.Config) (paths []string) {
	for _, output := range c.LogOutputs {
		isStream := slices.Contains([]string{"default", "stderr", "stdout"}, output)
		isDevice := within("/dev", output) && !within("/dev/shm", output)
		ofThisProcess := isDevice || within("/proc", output) // such as /dev/stderr
		if !isStream && !ofThisProcess {
			paths = append(paths, output)
		}
	}
	return paths
}

// CheckConfigFile is Check for the configuration file, if there is one. A file outside /etc gets only a warning,
// because it may be root's draft.
func (u User) CheckConfigFile(path string) error {
	err := u.check([]requirement{{flag: "config-file", path: path, perm: read}})
	if err != nil && !within("/etc", path) {
		return health.FileMayBeDenied.From(err)
	}
	return err
}

func (u User) check(needs []requirement) error {
	if u.uid == 0 {
		return nil
	}

	// A denial is an error only if no group that the unit might add could grant the access. Otherwise it is a warning.
	service := sync.OnceValue(func() Unit { return unitNamed(PackagedUnit) })
	withUnitGroups := u
	withUnitGroups.inAnyGroup = u.stopped

	var warning error
	for _, n := range needs {
		path := filepath.Clean(n.path)
		at, info := u.blockingPath(path, n.perm)
		if n.path == "" || info == nil || u.grantedByUnit(service(), n.path) {
			continue
		}

		if at, info := withUnitGroups.blockingPath(path, n.perm); info != nil {
			return u.denial(n, at, info)
		}
		if warning == nil {
			warning = health.FileMayBeDenied.From(u.denial(n, at, info))
		}
	}
	return warning
}

// dataRequirements omits the files that a start does not open, such as an operator's copy of the database.
func dataRequirements(c config.Config) []requirement {
	dir := datadir.At(c.DataDir, c.WalDir)
	data := requirement{flag: "data-dir", tree: dir.Path}
	log := data
	if c.WalDir != "" {
		log = requirement{flag: "wal-dir", tree: dir.WAL}
	}

	member := filepath.Join(dir.Path, "member")
	return slices.Concat(
		data.forPaths(read|write|search, dir.Path, member, filepath.Dir(dir.StatePath()), dir.PKIPath()),
		data.forPaths(read|write, durable.LockPath(dir.Path), dir.StatePath()),
		data.forPaths(read, filesIn(member, ".json")...),
		data.forPaths(read, filesIn(dir.PKIPath(), ".pb", ".pem")...),
		log.forPaths(read|write|search, dir.WAL),
		log.forPaths(read|write, filesIn(dir.WAL, ".wal")...),
	)
}

func credentialRequirements(c config.Config) (needs []requirement) {
	add := func(flag, path string) {
		needs = append(needs, requirement{flag: flag, path: path, perm: read})
	}
	addPort := func(prefix string, t config.TLSFiles) {
		add(prefix+"cert-file", t.CertFile)
		add(prefix+"key-file", t.KeyFile)
		add(prefix+"client-cert-file", t.ClientCertFile)
		add(prefix+"client-key-file", t.ClientKeyFile)
		add(prefix+"trusted-ca-file", t.TrustedCAFile)
	}

	add("cluster-secret-file", c.ClusterSecretFile)
	add("host-key-file", hostKeyFile(c))
	add("recovery-key-file", c.RecoveryKeyFile)
	add("key-passphrase-file", c.KeyPassphraseFile)
	if datadir.At(c.DataDir, c.WalDir).CheckState() != nil { // only a first start reads these
		add("join-token-file", c.JoinTokenFile)
		add("first-state", c.FirstState)
	}

	addPort("", c.ClientTLS)
	addPort("peer-", c.PeerTLS)
	add("client-crl-file", c.ClientTLS.CRLFile)
	add("peer-crl-file", c.PeerTLS.CRLFile)
	add("sni-cert-file", c.SNICertFile)
	add("sni-key-file", c.SNIKeyFile)
	add("sni-ca-file", c.SNICAFile)
	return needs
}

// hostKeyFile returns "" if the settings do not call for a host key.
func hostKeyFile(c config.Config) string {
	if c.ClusterSecretFile == "" && c.JoinTokenFile == "" {
		return c.HostKeyFile
	}
	return config.HostKeyFile(c)
}

// forPaths returns a copy of n for each path.
func (n requirement) forPaths(wanted fs.FileMode, paths ...string) (needs []requirement) {
	n.perm = wanted
	for _, path := range paths {
		n.path = path
		needs = append(needs, n)
	}
	return needs
}

func filesIn(dir string, extensions ...string) (paths []string) {
	entries, _ := os.ReadDir(dir) // the directory is a need of its own
	for _, e := range entries {
		if slices.Contains(extensions, filepath.Ext(e.Name())) {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths
}

// ReadDenied reports whether permissions keep this process from reading a file. It does not open the file.
func ReadDenied(path string) bool {
	return errors.Is(unix.Access(path, unix.R_OK), fs.ErrPermission)
}

// AwaitsUnit reports whether this process may not read a file now, but could after a restart, because conclave.service
// changes its owner.
func AwaitsUnit(path string) bool {
	return ReadDenied(path) && User{uid: os.Geteuid()}.awaits(unitNamed(PackagedUnit), path)
}

func (u User) awaits(service Unit, path string) bool {
	const readByOwner = read << 6
	info, err := os.Stat(path)
	if err != nil || info.Mode()&readByOwner == 0 {
		return false
	}
	return !u.owns(path) && u.grantedByUnit(service, path)
}

// grantedByUnit reports whether conclave.service gives a file to the user before each start.
func (u User) grantedByUnit(service Unit, path string) bool {
	if service.value("User") != nameOf(u.uid) {
		return false
	}

	// systemd changes the owner of a directory's contents only if the directory's own is wrong.
	if dir := service.managedDirectory(path); dir != "" && !u.owns(dir) {
		return true
	}
	return service.chowns(path)
}

func (u User) owns(path string) bool {
	info, err := os.Stat(path)
	if err != nil {
		return false
	}

	uid, _ := ownerOf(info)
	return uid == u.uid
}

// within reports whether path is dir, or is below it.
func within(dir, path string) bool {
	relative, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(relative)
}

// blockingPath returns the file or directory that denies the user access to path. info is nil if there is none.
func (u User) blockingPath(path string, wanted fs.FileMode) (at string, info fs.FileInfo) {
	file, err := os.Stat(path)

	if parent := filepath.Dir(path); parent != path {
		onParent := search
		if err != nil && wanted&write != 0 { // a missing file must be created
			onParent |= write
		}
		if at, info = u.blockingPath(parent, onParent); info != nil {
			return at, info
		}
	}

	if err != nil { // other checks report a missing file
		return "", nil
	}
	if target, err := filepath.EvalSymlinks(path); err == nil && target != path {
		return u.blockingPath(target, wanted)
	}
	if !u.hasPermission(path, file, wanted) {
		return path, file
	}
	return "", nil
}

// denial suggests a command only for the member's own directory. Others may be shared, like /var/log.
func (u User) denial(n requirement, obstacle string, info fs.FileInfo) problem.Problem {
	name := nameOf(u.uid)
	owner, _ := ownerOf(info)
	verb := "read"
	if n.perm&write != 0 {
		verb = "write to"
	}

	p := problem.New(denied, "--%s: user %s (%s) cannot %s %s: permission denied, because %s belongs to %s and has mode %04o",
		n.flag, name, u.source, verb, n.path, obstacle, nameOf(owner), info.Mode().Perm())

	fix := problem.Do("grant that user access, or set --%s to a path that it can %s", n.flag, verb)
	inTree := n.tree != "" && within(n.tree, obstacle)
	if inTree && owner != u.uid && os.Geteuid() == 0 {
		fix = problem.Do("if the member runs as that user, and nothing else uses the directory, change its owner").
			RunOnHost("chown", "-R", "--", name, n.tree)
	}

	otherUser := problem.Do("if the member runs as another user or with more groups, run this command in the same way, " +
		"and make that user the owner of the member's files")
	return p.With(fix, otherUser).Wrap(fs.ErrPermission)
}
