package cert

import (
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// expandIssueArgs turns the short form, cert issue NAME, into --cn, --profile and a server's --hosts.
func expandIssueArgs(c *cli.Context) error {
	name := c.Args().First()
	_, profileErr := certificate.ParseProfile(name)
	switch {
	case profileErr == nil && !c.IsSet("profile"):
		return fmt.Errorf("%q is a profile: use --profile %[2]s NAME, or --cn %[2]s for a user with that name", name, name)
	case c.NArg() > 1:
		return fmt.Errorf("cert issue takes one name, got %d arguments", c.NArg())
	case c.NArg() == 1 && c.IsSet("cn"):
		return errors.New("specify the name either as an argument or with --cn, not both")
	case c.NArg() == 1:
		if err := c.Set("cn", name); err != nil {
			return err
		}
	}

	switch {
	case c.String("profile") == string(certificate.ProfileServer) && !c.IsSet("hosts") && isHost(c.String("cn")):
		return c.Set("hosts", c.String("cn"))
	case c.IsSet("profile"):
		return nil
	case c.IsSet("hosts") || c.IsSet("member-id"):
		return errors.New("--profile is required with --hosts or --member-id: use server or peer")
	}
	return c.Set("profile", string(certificate.ProfileClient))
}

func isHost(name string) bool {
	_, err := certificate.CleanHost(name)
	return name != "" && err == nil
}

// offlineMemberID resolves --member-id without a cluster. A data directory reliably knows only the
// name of its own member: the others may have been readmitted under new IDs.
func offlineMemberID(dataDir, nameOrID string) (uint64, error) {
	id, parseErr := strconv.ParseUint(nameOrID, 16, 64)
	var identity datadir.Identity
	if dataDir != "" {
		identity, _, _ = datadir.At(dataDir, "").Load() // the signer reports an unusable directory
	}

	isName := identity.Name == nameOrID || slices.ContainsFunc(identity.Members, func(m bootstrap.Member) bool { return m.Name == nameOrID })
	isOtherID := parseErr == nil && slices.ContainsFunc(identity.Members, func(m bootstrap.Member) bool { return m.ID == id && id != identity.MemberID })
	switch {
	case identity.Name == nameOrID && !isOtherID:
		return identity.MemberID, nil
	case parseErr != nil || id == 0 || isName:
		return 0, fmt.Errorf("--member-id %q: use the name of the member in --data-dir, or a hexadecimal ID from conclave member list", nameOrID)
	}
	return id, nil
}
