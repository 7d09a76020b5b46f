package host

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/validity"
)

// NewRenewer is pki.NewRenewer. If that fails while a CA is not valid, the error names the way back.
func (h *Host) NewRenewer(o pki.RenewerOptions) (*pki.Renewer, error) {
	renewer, err := pki.NewRenewer(o)
	if err == nil {
		return renewer, nil
	}

	switch trust, loadErr := pki.StoredTrust(o.DataDir); {
	case loadErr == nil:
		return nil, cmp.Or(h.CheckPeerCA(trust), err)
	case errors.Is(loadErr, pki.ErrNoMirror):
		return nil, cmp.Or(h.CheckSecretDates(), err)
	}
	return nil, err
}

// CheckSecretDates returns an error if the CA in the cluster secret is not valid now. It ignores a secret that is
// missing or unreadable, which Secret reports.
func (h *Host) CheckSecretDates() error {
	secret, _ := h.Secret()
	if secret == nil {
		return nil
	}
	return validity.CheckSecret(secret, h.Config.ClusterSecretFile, h.Now())
}

// CheckPeerCA returns an error if the dates of its CAs keep this member from starting. The member then cannot ask
// its peers whether they have newer CAs, so the advice covers both cases.
func (h *Host) CheckPeerCA(trust *conclavepb.Trust) error {
	id, _, _ := h.Dir.Load() // the doctor has not loaded it
	dataDir := absolute(h.Dir.Path)
	newSecret := absolute(cmp.Or(h.Config.ClusterSecretFile, config.DefaultClusterSecretFile)) + ".new"
	recoverCommand := []string{"conclave", "recover", "--data-dir", dataDir, "--cluster-secret-file", newSecret, "--survivor", "COPY"}
	if h.Config.WalDir != "" {
		recoverCommand = append(recoverCommand, "--wal-dir", absolute(h.Config.WalDir))
	}

	err := validity.CheckPeerCA(trust, h.Now(),
		problem.Do("if the other members are serving, this one has missed a CA rotation, so readmit it").
			Run("member", "readmit", cmp.Or(id.Name, "NAME")),
		problem.Then("on this host, with this member's flags").RunOnHost("conclave", "reset"),
		problem.Then("start it with the current cluster secret, and the flags that the first command prints"),

		problem.Do("only if every member has this error, stop them all, and generate a secret on one host").
			RunOnHost("conclave", "cluster-secret", "new", "--out", newSecret),
		problem.Then("recover there with new CAs, with one --survivor for a copy of each other member's data directory, if any, so that no write is lost").
			RunOnHost(recoverCommand...),
		problem.Then("follow the steps that it prints (%s)", validity.Procedure))
	if err != nil {
		return fmt.Errorf("the member in --data-dir %q cannot start: %w", h.Dir.Path, err)
	}
	return nil
}
