package probe

import (
	"context"
	"errors"
	"os"
	"regexp"
	"strings"

	"github.com/conclave-kv/conclave/bootstrap"
)

// backupVariables configure S3 backups, and also apply to every service that the AWS CLI calls.
var backupVariables = []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_PROFILE", "AWS_ENDPOINT_URL", "AWS_CA_BUNDLE"}

// InheritedVariables serves the doctor's check of --discovery-exec. A command that names a variable
// is assumed to unset or replace it.
func (p *Prober) InheritedVariables(ctx context.Context) (names []string, err error) {
	c := &p.cfg
	usesS3 := strings.HasPrefix(c.BackupTo, "s3://") || strings.HasPrefix(c.RestoreFrom, "s3://")
	if strings.TrimSpace(c.DiscoveryExec) == "" || !usesS3 {
		return nil, nil
	}

	for _, name := range backupVariables {
		if os.Getenv(name) != "" && !regexp.MustCompile(`\b`+name+`\b`).MatchString(c.DiscoveryExec) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil, nil
	}

	d := p.dryRun()
	if d.host.Fresh { // it has run the command
		return names, d.peersErr
	}

	source, err := d.host.Source(true)
	if err != nil {
		return names, err
	}

	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	answer, err := source.Lookup(ctx, bootstrap.Self{PeerURLs: d.host.ID.PeerURLs})
	if err == nil && len(answer.Peers) == 0 {
		err = errors.New("--discovery-exec lists no hosts")
	}
	return names, err
}
