package daemon

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/internal/base/textfile"
	"github.com/conclave-kv/conclave/internal/host/config"
	"github.com/conclave-kv/conclave/internal/host/datadir"
)

// firstState has the users and roles with which a new cluster begins. The zero value means none.
type firstState struct {
	want   *wanted.State
	digest string
}

// rootOnly is the first state that Config.RootPassword stands for.
const rootOnly = "{version: 1, authentication: on, users: [{name: root, password-file: ETCD_ROOT_PASSWORD, roles: [root]}]}"

func (a *attempt) hasFirstState() bool {
	return a.host.Config.FirstState != "" || a.host.Config.RootPassword != ""
}

// readFirstState reads and checks the file of --first-state and its passwords, before anything is written. The
// digest does not cover the passwords, because peers and logs show it.
func (a *attempt) readFirstState() (_ firstState, err error) {
	c, text := &a.host.Config, []byte(rootOnly)
	if c.RootPassword == "" {
		if text, err = readAtMost(c.FirstState, wanted.MaxFile+1); err != nil {
			return firstState{}, fmt.Errorf("--first-state: %w; pass the same file to all initial members", err)
		}
	}
	want, err := wanted.Parse(text)
	if err != nil {
		return firstState{}, fmt.Errorf("--first-state %q: %w", c.FirstState, err)
	}
	for i, u := range want.Users {
		if u.PasswordFile == "" {
			continue
		}
		password := c.RootPassword
		if password == "" {
			password, err = textfile.ReadPassword(u.PasswordFile)
		}
		if err := cmp.Or(err, config.CheckPassword(*c, password)); err != nil {
			return firstState{}, fmt.Errorf("the password of user %q in %s: %w", u.Name, cmp.Or(c.FirstState, u.PasswordFile), err)
		}
		want.Users[i].Password = password
	}
	return firstState{want, wanted.Digest(text)}, nil
}

func readAtMost(path string, most int64) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close() //nolint:errcheck // it was only read
	return io.ReadAll(io.LimitReader(file, most))
}

// prepareFirstState reads the file if this is the first start of a new cluster.
func (a *attempt) prepareFirstState() (err error) {
	if !a.hasFirstState() || !a.host.Fresh || a.host.Config.InitialClusterState == ClusterStateExisting {
		return nil
	}
	a.first, err = a.readFirstState()
	return err
}

// checkFirstLogin refuses a first state in which root needs a client certificate, if the port accepts none.
func (a *attempt) checkFirstLogin() error {
	if a.first.want == nil || a.security.certificateUser() != nil || !a.first.want.NeedsCertificates() {
		return nil
	}
	return fmt.Errorf("--first-state %q: %w", a.host.Config.FirstState, wanted.ErrRootCertificate)
}

// resolveFirstState decides whether the member must begin its cluster with the file. If the flag
// has no effect, it logs one line.
func (a *attempt) resolveFirstState(formed bool) (err error) {
	digest := datadir.FirstStateDigest(a.host.ID.Instance)
	if digest == "" || formed {
		a.first = firstState{}
		if a.host.Config.FirstState != "" {
			a.log.Info().Str("first-state", a.host.Config.FirstState).
				Msg("ignoring --first-state: the cluster is already initialized; use conclave apply to apply the file")
		}
		return nil
	}
	if a.first.want != nil {
		return nil
	}
	// The process stopped between its first start and the start of the cluster.
	if !a.hasFirstState() {
		return fmt.Errorf("--data-dir %q was initialized with --first-state or ETCD_ROOT_PASSWORD, and its cluster has not formed yet: pass the same file again, or set the variable", a.host.Dir.Path)
	}
	if a.first, err = a.readFirstState(); err != nil {
		return err
	}
	if a.first.digest != digest {
		return fmt.Errorf("--first-state %q differs from the file that --data-dir %q was initialized with (sha256 %s..., expected %s...), and the cluster has not formed yet: pass the same file again",
			a.host.Config.FirstState, a.host.Dir.Path, a.first.digest, digest)
	}
	return nil
}

// checkRootPassword keeps a member from serving everybody although the operator has set a root password. Only
// a new cluster gets its users from that setting. The member must have caught up.
func (a *attempt) checkRootPassword() error {
	if a.host.Config.RootPassword == "" || a.member.View().Auth.Enabled() {
		return nil
	}
	return errors.New("ETCD_ROOT_PASSWORD is set, but this cluster already exists and has authentication disabled: " +
		`start the members without the variable, where only you can reach them, and run "conclave user add root", ` +
		`"conclave user grant-role root root" and "conclave auth enable"`)
}
