package cert

import (
	"os"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// imageVolume is both the data volume and the working directory of the container image.
const imageVolume = "/var/lib/conclave"

// checkDefaultOut keeps a command that acts through the local member from leaving a secret among that member's data,
// where the image has no program to read or delete it.
func checkDefaultOut(s *session.Session, secret string) error {
	if s.LocalDataDir == "" || s.CLI.IsSet("out") {
		return nil
	}
	here, err := os.Stat(".")
	if err != nil {
		return err
	}
	for _, dir := range []string{s.LocalDataDir, imageVolume} {
		if data, err := os.Stat(dir); err == nil && os.SameFile(here, data) {
			return exit.Failf(exit.BadArgs, "the %s would be left with the member's data in %s: "+
				"specify another place with --out, or pass --out - and redirect the output to a file", secret, dir)
		}
	}
	return nil
}
