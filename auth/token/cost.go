package token

import "golang.org/x/crypto/bcrypt"

// maxQuickCost takes about a second. A comparison cannot be interrupted, and the highest cost takes days.
const maxQuickCost = 14

// IsCostly reports whether a hash takes too long to compare for any purpose but a login.
func IsCostly(hash []byte) bool {
	cost, err := bcrypt.Cost(hash)
	return err == nil && cost > maxQuickCost
}
