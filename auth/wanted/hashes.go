package wanted

import (
	"context"
	"fmt"
	"time"

	"github.com/conclave-kv/conclave/auth/token"
)

// hashCheckTime bounds CheckHashes. It suffices for about 150 hashes of the default cost.
const hashCheckTime = 10 * time.Second

// CheckHashes fails if a user has the hash of the empty password, which htpasswd prints for an unset variable.
// It returns the names of those whose hashes would take too long to check.
func CheckHashes(ctx context.Context, users []User) (unchecked []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, hashCheckTime)
	defer cancel()

	passwords := token.NewPasswords(token.MinCost)
	for _, u := range users {
		if u.Hash == "" {
			continue
		}
		if ctx.Err() != nil || token.IsCostly([]byte(u.Hash)) {
			unchecked = append(unchecked, u.Name)
			continue
		}

		switch empty, err := passwords.Check(ctx, []byte(u.Hash), ""); {
		case err != nil:
			unchecked = append(unchecked, u.Name)
		case empty:
			return nil, fmt.Errorf("user %q: password-hash is the hash of an empty password; "+
				"generate it again from a password, or specify certificate: true", u.Name)
		}
	}
	return unchecked, nil
}
