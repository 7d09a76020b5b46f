package probe

import (
	"context"
	"fmt"
	"os"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/access"
	"github.com/conclave-kv/conclave/host/datadir"
)

// Directory implements doctor.Host. It loads the identity into a host of its own, because the dry run applies the
// settings to the identity, and may wait for discovery.
func (p *Prober) Directory(ctx context.Context) error {
	if err := datadir.CheckOwners(p.dir.Path, p.dir.WAL, os.Geteuid()); err != nil {
		return err
	}
	if p.TakesOver() {
		return nil // EtcdDirectory checks the rest
	}

	h, err := host.ForStart(p.cfg, zerolog.Nop())
	if err != nil {
		return err
	}
	if !h.Dir.NeedsTakeOver() {
		if err := h.Load(); err != nil {
			return err
		}
	}
	if err := checkStoredMember(h); err != nil {
		return err
	}

	user, _ := access.MemberUser(h.Config) // or else root
	return mostSevere(user.Check(h.Config), checkLogs(h.Config, user), checkBackupsResume(ctx, h, user))
}

// checkStoredMember returns why a start would refuse the contents of the data directory.
func checkStoredMember(h *host.Host) error {
	id := h.ID
	hadLog := id.Started && id.Removed == ""

	switch step := start.Local(h.Inspect()); {
	case step.Action == start.Refuse:
		return step.Problem
	case id.Diverged && id.Removed == "": // a start learns it from the log
		return fmt.Errorf("--data-dir %q: the log of member %s has diverged from the cluster's, so it cannot start. "+
			"Keep the directory: it may hold the only copy of acknowledged writes. "+
			"For the next steps, run \"conclave debug raft --data-dir %[1]s\"", h.Dir.Path, id.Name)
	case hadLog && h.Config.WalDir != "" && h.Dir.LogDirEmpty():
		return fmt.Errorf("--wal-dir %q lacks the log of member %s; check the path, and that its disk is mounted", h.Dir.WAL, id.Name)
	}
	return nil
}
