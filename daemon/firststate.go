package daemon

import (
	"errors"
	"fmt"

	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
)

// prepareFirstState reads the file if this is the first start of a new cluster.
func (a *attempt) prepareFirstState() (err error) {
	if !a.host.HasFirstState() || !a.host.Fresh || a.host.Config.InitialClusterState == ClusterStateExisting {
		return nil
	}
	a.firstState, err = a.host.ReadFirstState()
	if err != nil {
		return err
	}
	for _, rule := range a.firstState.Want.LoginRules {
		for _, warning := range rule.Warnings() {
			a.log.Warn().Str("warning", warning).Msg("a login rule of --first-state may not match as intended")
		}
	}
	return nil
}

// beginsClosed reports whether this member's cluster begins, or began, with wanted.Closed: it is founded empty with the
// built-in CA, and without a first state of its own. The instance ID does not record that, so that founders of the
// previous release accept this one.
func (a *attempt) beginsClosed() bool {
	id := a.host.ID
	foundedEmpty := !id.Joining && id.Recovered == nil && datadir.Origin(id.Instance) == ""
	return foundedEmpty && a.security.renewer != nil && !a.host.Adopting()
}

// checkRootCertificate refuses to found a closed cluster in which nobody could act as root.
func (a *attempt) checkRootCertificate() error {
	if !a.host.FormsCluster() || a.step.Late || !a.beginsClosed() {
		return nil
	}

	c := a.host.Config
	var obstacle string
	switch _, hasTLS := config.FirstSecure(c.ListenClientURLs); {
	case !hasTLS:
		obstacle = "--listen-client-urls has no https URL"
	case c.ClientCertUser == "uri", c.ClientCertUser == "dns":
		obstacle = "--client-cert-user is " + c.ClientCertUser
	default:
		return nil
	}
	return fmt.Errorf("refusing to form a new cluster that nobody could administer: it begins with authentication enabled and the user root, "+
		"but no certificate can name root, because %s. Change that setting, or pass --first-state to all initial members, with a file that "+
		"gives root a password or has \"authentication: off\"", obstacle)
}

// checkFirstLogin refuses a first state in which root needs a client certificate, if the port accepts none,
// and one with login rules that no member could serve.
func (a *attempt) checkFirstLogin() error {
	if a.firstState.Want == nil {
		return a.checkRootCertificate()
	}
	if len(a.firstState.Want.LoginRules) > 0 && a.security.renewer == nil {
		return fmt.Errorf("--first-state %q: login-rules require the built-in CA (--cluster-secret-file)", a.host.Config.FirstState)
	}
	if a.security.certificateUser() != nil || !a.firstState.Want.NeedsCertificates() {
		return nil
	}
	return fmt.Errorf("--first-state %q: %w", a.host.Config.FirstState, wanted.ErrRootCertificate)
}

// resolveFirstState decides with which users the member must begin its cluster. If the flag
// has no effect, it logs one line.
func (a *attempt) resolveFirstState(formed bool) (err error) {
	digest := datadir.FirstStateDigest(a.host.ID.Instance)
	if digest == "" || formed {
		a.firstState = host.FirstState{}
		if !formed && a.beginsClosed() {
			a.firstState.Want = wanted.Closed()
		}
		if a.host.Config.FirstState != "" {
			a.log.Info().Str("first-state", a.host.Config.FirstState).
				Msg("ignoring --first-state: the cluster is already initialized; use conclave apply to apply the file")
		}
		return nil
	}
	if a.firstState.Want != nil {
		return nil
	}

	// The process stopped between its first start and the start of the cluster.
	if !a.host.HasFirstState() {
		return fmt.Errorf("--data-dir %q was initialized with --first-state or ETCD_ROOT_PASSWORD, and its cluster has not formed yet: pass the same file again, or set the variable", a.host.Dir.Path)
	}
	if a.firstState, err = a.host.ReadFirstState(); err != nil {
		return err
	}
	if a.firstState.Digest != digest {
		return fmt.Errorf("--first-state %q differs from the file that --data-dir %q was initialized with (sha256 %s..., expected %s...), and the cluster has not formed yet: pass the same file again",
			a.host.Config.FirstState, a.host.Dir.Path, a.firstState.Digest, digest)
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
