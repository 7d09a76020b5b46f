package daemon

import (
	"fmt"
	"io"
	"os"

	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/internal/host/datadir"
)

// firstState has the users and roles with which a new cluster begins. The zero value means none.
type firstState struct {
	want   *wanted.State
	digest string
}

// readFirstState reads and checks the file of --first-state, before anything is written.
func (a *attempt) readFirstState() (firstState, error) {
	text, err := readAtMost(a.host.Config.FirstState, wanted.MaxFile+1)
	if err != nil {
		return firstState{}, fmt.Errorf("--first-state: %w; pass the same file to all initial members", err)
	}
	want, err := wanted.Parse(text)
	if err != nil {
		return firstState{}, fmt.Errorf("--first-state %q: %w", a.host.Config.FirstState, err)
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
	if a.host.Config.FirstState == "" || !a.host.Fresh || a.host.Config.InitialClusterState == ClusterStateExisting {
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
	if a.host.Config.FirstState == "" {
		return fmt.Errorf("--data-dir %q was initialized with --first-state, and its cluster has not formed yet: pass the same file again", a.host.Dir.Path)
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
