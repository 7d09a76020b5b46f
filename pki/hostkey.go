package pki

import (
	"errors"
	"io/fs"

	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/pki/vault"
)

// loadHostKey reads the host key. A missing file is not an error.
func (r *Renewer) loadHostKey() error {
	if r.o.HostKeyFile == "" {
		return nil
	}
	k, err := vault.LoadHostKey(r.o.HostKeyFile)
	if err == nil {
		r.host.Store(k)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// ensureHostKey creates the host key once all members support host keys. If the file cannot be
// written, the member continues with the cluster secret.
func (r *Renewer) ensureHostKey() {
	mayCreate := r.o.HostKeyFile != "" && !r.o.ReadOnly && !r.hostKeyFailed
	if r.host.Load() != nil || !mayCreate {
		return
	}

	k, err := vault.EnsureHostKey(r.o.HostKeyFile, r.o.Now())
	if err != nil {
		r.hostKeyFailed = true
		if r.o.Recovery != nil {
			r.o.Log.Warn().Err(err).Str("host-key-file", r.o.HostKeyFile).
				Msg("cannot create a host key, so this member still depends on --recovery-key-file; set --host-key-file to a path in a writable directory")
			return
		}
		r.o.Log.Info().AnErr("because", err).Str("host-key-file", r.o.HostKeyFile).
			Msg("cannot create a host key; continuing with the cluster secret")
		return
	}

	r.host.Store(k)
	ring := r.ring.Load()
	r.rememberDistrust(ring, ring)
	r.o.Log.Info().Str("host-key-file", r.o.HostKeyFile).Str("public-key", k.Recipient()).Msg("using a host key")
}

// mayReseal reports whether this member can still open the vault after it seals it for the members
// of view. After a restore the ledger has no host keys until each member has entered its own again.
func (r *Renewer) mayReseal(view *ledger.View) bool {
	m, _ := view.Certified(r.o.Member)
	return m.GetHostKey() == r.recipient()
}

// recipient is the public half of the host key, "" for none.
func (r *Renewer) recipient() string {
	if k := r.host.Load(); k != nil {
		return k.Recipient()
	}
	return ""
}
