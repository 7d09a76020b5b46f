package token

import "golang.org/x/crypto/bcrypt"

// HashCost returns the bcrypt cost of a hash, or 0 if the hash is malformed and so matches no password.
func HashCost(hash []byte) int {
	cost, err := bcrypt.Cost(hash)
	if err != nil {
		return 0
	}
	return cost
}
