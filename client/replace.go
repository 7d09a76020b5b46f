package client

import (
	"fmt"
	"time"

	"github.com/conclave-kv/conclave/pki/certificate"
)

// ReplacementArgs returns the arguments of the command with which an administrator replaces a client certificate that
// its holder cannot renew. It writes into a new directory, so it never overwrites the old files.
func ReplacementArgs(user string, lifetime time.Duration) []string {
	const day = 24 * time.Hour

	args := []string{"cert", "issue", "--cn", user, "--out", "certificate-" + time.Now().UTC().Format(time.DateOnly)}
	if days := lifetime.Round(day); days > certificate.ClientLifetime {
		args = append(args, "--lifetime", fmt.Sprintf("%dd", days/day))
	}
	return args
}
