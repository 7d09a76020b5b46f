package access

import (
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

// CheckRestore is Check for a start that finds the directories empty, and restores from Config.RestoreFrom.
func (u User) CheckRestore(c config.Config) error {
	needs := []requirement{
		{flag: "data-dir", path: c.DataDir, perm: read | write | search, tree: c.DataDir},
		{flag: "wal-dir", path: c.WalDir, perm: read | write | search, tree: c.WalDir},
	}
	return u.check(slices.Concat(needs, credentialRequirements(c), sourceRequirements(c)))
}

// sourceRequirements has the local files that a restore reads. Beside a named snapshot, it only lists the directory.
func sourceRequirements(c config.Config) []requirement {
	source := requirement{flag: "restore-from"}
	if file := config.RestoreFile(c); file != "" {
		return slices.Concat(source.forPaths(read|search, filepath.Dir(file)), source.forPaths(read, file))
	}

	dir := config.LocalPath(c.RestoreFrom)
	if !filepath.IsAbs(dir) { // a bucket
		return nil
	}
	return slices.Concat(source.forPaths(read|search, dir), source.forPaths(read, backupsIn(dir)...))
}

// backupsIn omits hidden files and directories, which a restore does not open.
func backupsIn(dir string) (paths []string) {
	_ = filepath.WalkDir(dir, func(path string, e fs.DirEntry, _ error) error { // the preview reports what cannot be listed
		switch {
		case e == nil, path == dir:
		case e.IsDir():
			return fs.SkipDir
		case !strings.HasPrefix(e.Name(), "."):
			paths = append(paths, path)
		}
		return nil
	})
	return paths
}

// CheckVisible returns a problem.Problem if the sandbox of conclave.service hides the source of a restore.
func CheckVisible(source string) error {
	service := unitNamed(PackagedUnit)
	path := config.LocalPath(source)
	if target, err := filepath.EvalSymlinks(path); err == nil {
		if err := checkVisible(service, target); err != nil {
			return err
		}
	}
	return checkVisible(service, path)
}

func checkVisible(service Unit, path string) error {
	setting := service.hiddenBy(path)
	if setting == "" {
		return nil
	}
	return problem.New(denied, "conclave.service cannot see %s, because it has %s", path, setting).
		With(problem.Do("move the backups to a directory that the service can read, such as /var/lib/conclave-restore, and keep their dates"))
}
