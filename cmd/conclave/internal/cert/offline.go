package cert

import (
	"context"
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/client/renewal"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/vault"
)

// keyFiles are the flags that name a key which decrypts the CA keys in a member's directory.
var keyFiles = []string{"cluster-secret-file", "host-key-file", "recovery-key-file"}

// keyFlag returns the first of those flags that is set, or "".
func keyFlag(c *cli.Context) string {
	for _, flag := range keyFiles {
		if c.String(flag) != "" {
			return flag
		}
	}
	return ""
}

// keychain loads the keys of all flags that are set.
func keychain(c *cli.Context) (k vault.Keychain, err error) {
	if denial := session.Unreadable(c.String("cluster-secret-file"), c.String("host-key-file"), c.String("recovery-key-file")); denial != nil {
		return k, *denial
	}

	if path := c.String("cluster-secret-file"); path != "" {
		if k.Secret, err = vault.LoadSecret(path); err != nil {
			return k, err
		}
	}
	if path := c.String("host-key-file"); path != "" {
		if k.Host, err = vault.LoadHostKey(path); err != nil {
			return k, err
		}
	}
	if path := c.String("recovery-key-file"); path != "" {
		k.Recovery, err = vault.LoadRecoveryKey(path)
	}
	return k, err
}

// offline signs with the CA in a member's directory.
func (j *certJob) offline(dataDir string) (func(certificate.Request) (signResult, error), error) {
	keys, err := keychain(j.c)
	if err != nil {
		return nil, err
	}
	if j.request.Profile == certificate.ProfilePeer && j.request.Member == 0 {
		return nil, exit.Failf(exit.BadArgs, "--member-id is required for a peer certificate; see conclave member list")
	}

	catchUpErr := j.awaitMember(pki.CatchUp, dataDir)
	if j.request.Profile == certificate.ProfilePeer {
		ca, err := pki.PeerAuthority(dataDir, keys)
		j.offlineCA = ca
		return j.withInventory(dataDir, catchUpErr, signWith(ca)), err
	}

	ca, err := pki.ClientAuthority(dataDir, keys)
	if err != nil {
		return nil, err
	}
	flag := keyFlag(j.c)
	if err := host.CheckClientCA(ca, dataDir, "--"+flag, j.c.String(flag)); err != nil {
		return nil, err
	}

	j.offlineCA = ca
	trusted, err := pki.ClientCAs(dataDir)
	return j.withInventory(dataDir, catchUpErr, func(r certificate.Request) (signResult, error) {
		signed, err := signWith(ca)(r)
		signed.caPEM = trusted // members may still present certificates from an older CA
		return signed, err
	}), err
}

func (j *certJob) awaitMember(wait func(context.Context, string) error, dataDir string) error {
	ctx, cancel := context.WithTimeout(j.c.Context, renewal.MemberTimeout)
	defer cancel()
	return wait(ctx, dataDir)
}

// withInventory wraps sign so that the directory's member reports each certificate to the cluster. catchUpErr is why the
// directory may lack the latest revocations, or nil.
func (j *certJob) withInventory(dataDir string, catchUpErr error, sign func(certificate.Request) (signResult, error)) func(certificate.Request) (signResult, error) {
	return func(r certificate.Request) (signResult, error) {
		signed, err := sign(r)
		if err != nil {
			return signed, err
		}

		cert, err := certificate.FirstCertificate(signed.certPEM)
		if err == nil {
			err = pki.Note(dataDir, r.Profile, cert, j.replacedSerial())
		}
		if err != nil {
			fmt.Fprintf(j.c.App.ErrWriter, "Warning: conclave cert list will not show this certificate, because it cannot be recorded in --data-dir: %v\n"+
				"The cluster rejects it if its user was ever revoked or deleted, and after the next eviction.\n", err)
			signed.unrecorded = true
			return signed, nil
		}

		if err = catchUpErr; err == nil {
			err = j.awaitMember(pki.AwaitNotes, dataDir)
		}
		if err != nil {
			fmt.Fprintf(j.c.App.ErrWriter, "Warning: the cluster has not recorded this certificate yet: %v.\n"+
				"If its user was ever revoked or deleted, or a member was evicted, it may be rejected: in that case, issue one on the host of a running member.\n", err)
		} else if j.mayLackAccess() {
			j.warnNoAccessOffline(dataDir)
		}
		return signed, nil
	}
}
