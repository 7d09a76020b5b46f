package certificate

import (
	"fmt"
	"time"

	"github.com/cloudflare/cfssl/config"
)

// Profile is the purpose of a certificate.
type Profile string

// The profiles and their extended key usages.
const (
	ProfilePeer   Profile = "peer"   // members to each other: server and client authentication
	ProfileServer Profile = "server" // the client port: server authentication
	ProfileClient Profile = "client" // users: client authentication
)

// profileCross signs another CA's key; only for the cross-certificate of the
// peer CA.
const profileCross Profile = "cross"

// The default lifetimes.
const (
	MemberLifetime    = 30 * 24 * time.Hour
	ClientLifetime    = 90 * 24 * time.Hour
	CALifetime        = 10 * 365 * 24 * time.Hour
	AdmissionLifetime = 24 * time.Hour

	// Backdate is how long before its issue a certificate becomes valid, for hosts whose clocks are a
	// little behind.
	Backdate = 5 * time.Minute
)

// CheckLifetime returns an error for a lifetime that no certificate can have. Its dates are whole
// seconds (RFC 5280, section 4.1.2.5).
func CheckLifetime(d time.Duration) error {
	if d < time.Second {
		return fmt.Errorf("--lifetime %v: use a positive duration of at least one second, such as 720h", d)
	}
	return nil
}

// ParseProfile reads a profile's name as given to --profile.
func ParseProfile(s string) (Profile, error) {
	switch p := Profile(s); p {
	case ProfilePeer, ProfileServer, ProfileClient:
		return p, nil
	}
	return "", fmt.Errorf("--profile %q: use peer, server or client", s)
}

func (p Profile) lifetime() time.Duration {
	if p == ProfileClient {
		return ClientLifetime
	}
	return MemberLifetime
}

// signingPolicy returns cfssl's policy. cfssl uses only the key of a request. Names, serial number and
// dates come with each call. cfssl demands the expiry here and never uses it.
func signingPolicy() *config.Signing {
	leaf := func(usages ...string) *config.SigningProfile {
		return &config.SigningProfile{
			Usage:                       append([]string{"digital signature"}, usages...),
			Expiry:                      time.Hour,
			CSRWhitelist:                keyOnly(),
			ClientProvidesSerialNumbers: true,
			ExtensionWhitelist:          map[string]bool{oidRequestedLifetime.String(): true},
		}
	}

	cross := leaf()
	cross.Usage = []string{"cert sign", "crl sign"}
	cross.CAConstraint = config.CAConstraint{IsCA: true, MaxPathLenZero: true}

	return &config.Signing{
		// An unknown profile gets the fewest uses.
		Default: leaf("client auth"),
		Profiles: map[string]*config.SigningProfile{
			string(ProfilePeer):   leaf("server auth", "client auth"),
			string(ProfileServer): leaf("server auth"),
			string(ProfileClient): leaf("client auth"),
			string(profileCross):  cross,
		},
	}
}

// keyOnly tells cfssl to copy only the public key from a certificate request.
func keyOnly() *config.CSRWhitelist {
	return &config.CSRWhitelist{PublicKey: true, PublicKeyAlgorithm: true}
}
