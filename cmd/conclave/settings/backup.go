package settings

import (
	"time"

	"github.com/conclave-kv/conclave/daemon"
)

// backupFlags are conclave's own.
func backupFlags() []Flag {
	return []Flag{
		textFlag("backup-to", "backup destination: a directory (/PATH on each member, or file:///PATH?shared=true if all members share it), s3://BUCKET/PREFIX?endpoint=URL, or exec:COMMAND, which reads the backup from standard input", func(c *daemon.Config) *string { return &c.BackupTo }).withDefaultText("disabled"),
		durationFlag("backup-every", "backup interval: the most that a restore may lose without --backup-continuous", func(c *daemon.Config) *time.Duration { return &c.BackupEvery }).withDefaultText("1h"),
		boolFlag("backup-continuous", "also ship every change to --backup-to, so that any second can be restored", func(c *daemon.Config) *bool { return &c.BackupContinuous }),
		durationFlag("backup-max-loss", "with --backup-continuous, how long a change may take to reach the destination; at least 1s", func(c *daemon.Config) *time.Duration { return &c.BackupMaxLoss }).withDefaultText("5s"),
		textFlag("backup-keep", "backups to retain beyond the last 24 hours: the number of daily and weekly backups, or all", func(c *daemon.Config) *string { return &c.BackupKeep }).withDefaultText(daemon.DefaultBackupKeep),
		listFlag("backup-encrypt-to", "public keys to encrypt backups to, or files that contain them; generate one with snapshot keygen", func(c *daemon.Config) *[]string { return &c.BackupEncryptTo }).withDefaultText("not encrypted"),
		textFlag("backup-credentials-file", "S3 credentials file in AWS format", func(c *daemon.Config) *string { return &c.BackupCredentialsFile }).withDefaultText("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"),
		textFlag("backup-credentials-source", "source of the credentials for S3: static (keys), web-identity (EKS service account), container (EKS Pod Identity, ECS) or instance (EC2 role)", func(c *daemon.Config) *string { return &c.BackupCredentialsSource }).withDefaultText("static"),
		textFlag("backup-proxy", "HTTP proxy for S3: http://HOST:PORT, or environment to use HTTPS_PROXY, HTTP_PROXY and NO_PROXY", func(c *daemon.Config) *string { return &c.BackupProxy }),
	}
}
