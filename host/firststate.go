package host

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/textfile"
)

// FirstState has the users and roles with which a new cluster begins. The zero value means none.
type FirstState struct {
	Want   *wanted.State
	Digest string
}

// rootOnly is the first state that Config.RootPassword stands for.
const rootOnly = "{version: 1, authentication: on, users: [{name: root, password-file: ETCD_ROOT_PASSWORD, roles: [root]}]}"

// HasFirstState reports whether the settings have users for a new cluster.
func (h *Host) HasFirstState() bool {
	return h.Config.FirstState != "" || h.Config.RootPassword != ""
}

// ReadFirstState reads and checks the file of --first-state and its passwords, before anything is written. The
// digest does not cover the passwords, because peers and logs show it.
func (h *Host) ReadFirstState() (_ FirstState, err error) {
	c := &h.Config
	text := []byte(rootOnly)
	if c.RootPassword == "" {
		if text, err = readAtMost(c.FirstState, wanted.MaxFile+1); err != nil {
			return FirstState{}, fmt.Errorf("--first-state: %w; pass the same file to all initial members", err)
		}
	}

	want, err := wanted.Parse(text)
	if err != nil {
		return FirstState{}, fmt.Errorf("--first-state %q: %w", c.FirstState, err)
	}

	// A new cluster has no role to refer to, and no password to keep.
	if _, err := wanted.Plan(new(auth.View), want, false); err != nil {
		return FirstState{}, fmt.Errorf("--first-state %q: %w", c.FirstState, err)
	}

	unchecked, err := wanted.CheckHashes(context.Background(), want.Users)
	if err != nil {
		return FirstState{}, fmt.Errorf("--first-state %q: %w", c.FirstState, err)
	}
	if len(unchecked) > 0 {
		h.Log.Warn().Int("users", len(unchecked)).Msg("did not check all users of --first-state for an empty password; run conclave doctor as root")
	}

	for i, u := range want.Users {
		if u.PasswordFile == "" {
			continue
		}

		password := c.RootPassword
		if password == "" {
			password, err = textfile.ReadPassword(u.PasswordFile)
		}
		if err := cmp.Or(err, config.CheckPassword(*c, password)); err != nil {
			return FirstState{}, fmt.Errorf("the password of user %q in %s: %w", u.Name, cmp.Or(c.FirstState, u.PasswordFile), err)
		}
		want.Users[i].Password = password
	}
	return FirstState{want, wanted.Digest(text)}, nil
}

func readAtMost(path string, limit int64) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close() //nolint:errcheck // it was only read
	return io.ReadAll(io.LimitReader(file, limit))
}
