package datadir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member/offline"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/pki/validity"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// KeptCAs describes the CAs that a restore has kept.
type KeptCAs struct {
	// Found: the snapshot has CAs, or RevocationsFrom has those that its cluster adopted later.
	Found bool
	// Seeded: the data directory has a copy of them, so that a host key or a recovery key is
	// enough to start the member. That requires https peer URLs.
	Seeded bool
	// Revoked is the number of revocations that RevocationsFrom and CRLFile have added.
	Revoked int
	// ListSigned is the date of CRLFile.
	ListSigned time.Time

	trust *conclavepb.Trust // nil unless Found
}

// checkRevocationSources refuses newer revocations for CAs that are not kept.
func (c RestoreConfig) checkRevocationSources() error {
	if c.NewCAs && (c.RevocationsFrom != "" || c.CRLFile != "") {
		return errors.New("--revocations-from and --crl-file require --keep-cas: without it the cluster gets new CAs and rejects all existing certificates")
	}
	return nil
}

// keepCAs applies newer revocations to the copy of the snapshot at state, and writes the
// member's copy of the CAs to the staging directory.
func (d *Dir) keepCAs(cfg RestoreConfig, id Identity, state string) (kept KeptCAs, err error) {
	before, err := fsm.ReadLedger(state)
	if err != nil {
		return kept, fmt.Errorf("restore %s: %w", cfg.Snapshot, err)
	}
	view := before
	if cfg.RevocationsFrom != "" {
		if view, err = importLedger(cfg, state); err != nil {
			return kept, fmt.Errorf("--revocations-from: %w", err)
		}
	}

	if kept.Found = view.Trust() != nil; !kept.Found {
		if cfg.CRLFile != "" {
			err = errors.New("--crl-file cannot be applied: the snapshot has no built-in CA")
		}
		return kept, err
	}

	kept.trust = view.Trust()
	if cfg.CRLFile != "" {
		if view, kept.ListSigned, err = applyCRL(cfg.CRLFile, state, view); err != nil {
			return kept, fmt.Errorf("--crl-file %s: %w", cfg.CRLFile, err)
		}
	}

	for _, r := range view.Revoked() {
		if view.Status(r.GetSerial(), "") != before.Status(r.GetSerial(), "") {
			kept.Revoked++
		}
	}

	if kept.Seeded = config.AllSecure(id.PeerURLs); !kept.Seeded {
		return kept, nil
	}
	return kept, pki.Seed(filepath.Join(d.Path, restoreDir), id.MemberID, view)
}

// checkDates refuses to keep CAs with which no member could start. trust is nil if none are kept.
func (c RestoreConfig) checkDates(trust *conclavepb.Trust) error {
	if trust == nil {
		return nil
	}
	if warning := validity.ClientWarning(trust, time.Now()); warning != "" && c.Warn != nil {
		c.Warn(warning)
	}
	return validity.CheckRestored(trust, time.Now(), "restore without --keep-cas, and start all members with one secret from "+
		"conclave cluster-secret new, after which all clients need new certificates")
}

// PreviewCAs checks the dates of the CAs that Restore would keep. state is a temporary copy of the backup, which it
// may change, and trust has the CAs in it.
func PreviewCAs(cfg RestoreConfig, state string, trust *conclavepb.Trust) error {
	if cfg.NewCAs {
		return nil
	}
	if cfg.RevocationsFrom == "" {
		return cfg.checkDates(trust)
	}

	view, err := importLedger(cfg, state)
	if errors.Is(err, durable.ErrInUse) && cfg.Warn != nil { // a dry run may precede the stop of the members
		cfg.Warn("the CAs in --revocations-from were not checked, because its member is running")
		return nil
	}
	if err != nil {
		return fmt.Errorf("--revocations-from: %w", err)
	}
	return cfg.checkDates(view.Trust())
}

// importLedger replaces the ledger in state with that of cfg.RevocationsFrom, and returns it.
func importLedger(cfg RestoreConfig, state string) (*ledger.View, error) {
	info, err := os.Stat(cfg.RevocationsFrom)
	if err != nil {
		return nil, err
	}

	if info.IsDir() {
		var source *Dir
		if source, err = Open(cfg.RevocationsFrom, ""); err != nil {
			return nil, err
		}
		if id, found, _ := source.Load(); found { // the state and the log are enough
			source.findLog(id)
			err = source.checkFiles(id)
		}
		if err == nil {
			err = offline.LedgerFromMember(state, source.StatePath(), source.WAL, cfg.Log)
		}
		err = errors.Join(err, source.Close())
	} else {
		err = offline.LedgerFromSnapshot(state, cfg.RevocationsFrom)
	}
	if err != nil {
		return nil, err
	}

	return fsm.ReadLedger(state)
}

// applyCRL adds the revocations in a CRL file to the state file. It returns the new ledger and the date of the CRL.
func applyCRL(path, state string, view *ledger.View) (_ *ledger.View, signed time.Time, err error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, signed, err
	}

	list, signed, err := pki.RevokedBy(content, view)
	if err == nil {
		err = fsm.AddRevoked(state, list)
	}
	if err != nil {
		return nil, signed, err
	}

	view, err = fsm.ReadLedger(state)
	return view, signed, err
}

// restoredCAsPlaced reports whether a restore was interrupted after it moved its CAs. A restore
// starts only in a directory without CAs, so any beside its staged files are its own.
func (d *Dir) restoredCAsPlaced() bool {
	return exists(filepath.Join(d.Path, restoreDir)) && !exists(filepath.Join(d.Path, memberDir))
}
