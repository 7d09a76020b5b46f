package settings

import "github.com/conclave-kv/conclave/daemon"

// restoreFlags are conclave's own.
func restoreFlags() []Flag {
	return []Flag{
		textFlag("restore-from", "if all planned hosts respond and have empty data directories, restore the cluster from these backups: a snapshot file, a directory or s3://BUCKET/PREFIX, with the credentials of the --backup-* flags", func(c *daemon.Config) *string { return &c.RestoreFrom }).withDefaultText("disabled"),
		textFlag("restore-to", "restore the state at this time, such as 10:42, '2 hours ago' or 2026-01-02T10:42:00Z", func(c *daemon.Config) *string { return &c.RestoreTo }).withDefaultText("the newest state"),
		textFlag("restore-incarnation", "incarnation ID of the cluster to restore; required if no cluster in the backups continues all others", func(c *daemon.Config) *string { return &c.RestoreIncarnation }),
		boolFlag("restore-majority", "with --restore-incarnation: restore without hosts that are permanently lost, and without the revocations that only they know (with --cluster-size, lower that instead)", func(c *daemon.Config) *bool { return &c.RestoreMajority }),
		textFlag("restore-key-file", "private key for encrypted backups; it is only read during a restore", func(c *daemon.Config) *string { return &c.RestoreKeyFile }),
		textFlag("restore-cas", "keep the built-in CAs even if later revocations are unknown (keep), or replace them (new)", func(c *daemon.Config) *string { return &c.RestoreCAs }).withDefaultText("keep them if continuous backup is intact, except in a copy"),
		boolFlag("restore-copy", "restore a copy, as for a drill or a staging system: it needs its own --backup-to, can be restored again at any time, and never counts as the successor of the original", func(c *daemon.Config) *bool { return &c.RestoreCopy }),
		boolFlag("restore-exact-access", "restore the users, passwords and revocations of the backup, even those that were removed or changed later", func(c *daemon.Config) *bool { return &c.RestoreExactAccess }),
		boolFlag("restore-dry-run", "verify the backups, show what would be restored and what would be lost, and exit", func(c *daemon.Config) *bool { return &c.RestoreDryRun }),
	}
}
