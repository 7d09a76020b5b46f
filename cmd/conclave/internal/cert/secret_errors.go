package cert

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/pki/vault"
)

// trialDataDir is the data directory of the README's trial, and of the package's service.
const trialDataDir = "/var/lib/conclave"

// loadSecret is vault.LoadSecret for a command. The remedy for an unreadable file is sudo, and not a wider mode.
func loadSecret(path string) (*vault.Secret, error) {
	if denial := session.Unreadable(path); denial != nil {
		return nil, *denial
	}
	return vault.LoadSecret(path)
}

// explainSecretWrite adds remedies to the error of writing a new secret to out. Members read the one at usualPath, so
// another file name would not help there.
func explainSecretWrite(err error, out, usualPath, dataDir string) error {
	absolute, _ := filepath.Abs(out) // after an error, it is not the usual path
	switch {
	case errors.Is(err, fs.ErrPermission) && os.Geteuid() != 0:
		return problem.WithRemedies("needs-sudo", err, problem.Do("use sudo, or set --out to a file in a directory that you can write to"))
	case !errors.Is(err, fs.ErrExist) || absolute != usualPath:
		return err
	}

	p := problem.New("secret-exists", "--out %s already exists and was not overwritten", out).Wrap(err)
	p = p.With(problem.Do("keep it if you need its cluster or backups, and copy it to new hosts"))
	if !mayBeTrial(dataDir) {
		return p.With(problem.Do(`if it is left over from a trial, see "End a trial" in docs/membership.md`))
	}

	// Both commands keep what they replace, and a reset refuses a member that is running.
	return p.With(
		problem.Do("only to end a trial, stop all of its members, and on each host run").
			RunOnHost("conclave", "reset", "--data-dir", dataDir, "--forget-cluster"),
		problem.Then("set the secret aside on each host, and repeat this command").
			RunOnHost("mv", "--backup=numbered", usualPath, usualPath+".trial"),
	)
}

// mayBeTrial reports whether a directory has a member that the caller has run. The service has a user of its own.
func mayBeTrial(dataDir string) bool {
	info, err := os.Stat(filepath.Join(dataDir, "member"))
	if err != nil {
		return false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(stat.Uid) == os.Geteuid()
}
